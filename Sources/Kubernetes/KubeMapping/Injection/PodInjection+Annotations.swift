import JSON
import Units

extension PodInjection {
    private static let exclusion: String = "transparent-proxy-exclude-"
    private static let upstreams: String = "connect-service-upstreams"
    private static let mostItems: Int = 256
    private static let supported: [String] = [
        "connect-inject", "connect-inject-status", "connect-service", "connect-service-port",
        "connect-service-upstreams", "service-tags", "transparent-proxy", "transparent-proxy-overwrite-probes",
        "transparent-proxy-exclude-inbound-ports", "transparent-proxy-exclude-outbound-ports",
        "transparent-proxy-exclude-outbound-cidrs", "transparent-proxy-exclude-uids", "sidecar-proxy-cpu-request",
        "sidecar-proxy-cpu-limit", "sidecar-proxy-memory-request", "sidecar-proxy-memory-limit",
        "enable-metrics",
    ]

    func flag(_ name: String) throws(PodRefusal) -> Bool? {
        guard let text: String = self.meta.annotations[name] else { return nil }
        guard let flag: Bool = Annotation.flag(text) else {
            throw PodRefusal(annotation: name, text, "must be true or false")
        }
        return flag
    }

    mutating func readAnnotations() throws(PodRefusal) {
        self.plan.isTransparent = try self.flag("transparent-proxy") ?? self.settings.isTransparent
        for name: String in self.meta.annotations.keys.sorted() where !name.hasPrefix(Annotation.metaPrefix) {
            if Self.metricsAnnotations.contains(name) {
                if Annotation.flag(self.meta.annotations["enable-metrics"] ?? "") == true { continue }
                self.warnings.append("\(Annotation.prefix)\(name) has no effect without enable-metrics")
            } else if !Self.supported.contains(name) {
                self.warnings.append("\(Annotation.prefix)\(name) is not supported, and has no effect")
            } else if name.hasPrefix(Self.exclusion), !self.plan.isTransparent {
                self.warnings.append("\(Annotation.prefix)\(name) has no effect without transparent mode")
            }
        }
        try self.checkService()
        try self.readMeta()
        try self.readUpstreams()
        try self.readPort()
        try self.readExclusions()
        // A pod can do without its metrics, and earlier versions have admitted it.
        do { try self.readMetrics() } catch { self.warnings.append("the pod serves no metrics: \(error.text)") }
    }

    private func items(_ name: String) throws(PodRefusal) -> [String] {
        let items: [String] = Annotation.list(self.meta.annotations[name] ?? "")
        guard items.count <= Self.mostItems else {
            throw PodRefusal("\(Annotation.prefix)\(name) has more than \(Self.mostItems) items")
        }
        return items
    }

    private static func isName(_ text: String, with others: String = "-_") -> Bool {
        guard !text.isEmpty, text.utf8.count <= 128 else { return false }
        return text.allSatisfy { (letter: Character) -> Bool in
            letter.isASCII && (letter.isLetter || letter.isNumber || others.contains(letter))
        }
    }

    private func checkService() throws(PodRefusal) {
        let service: String = self.plan.service
        if let wanted: String = self.meta.annotations["connect-service"], wanted != service {
            throw PodRefusal(
                annotation: "connect-service", wanted, "must be the name of the pod's service account, \"\(service)\"")
        }
        guard Self.isName(service), !NameGrants.isReserved(service) else {
            throw PodRefusal(
                "the service is named after the service account, and no service can be called \"\(service)\"")
        }
        guard self.settings.grants.allows(service, in: self.namespace) else {
            throw PodRefusal(
                "the service is named after the service account, and the namespace \(self.namespace) may not use "
                    + "\"\(service)\". Set serviceAccountName, or add the name to names.\(self.namespace) in the chart's values."
            )
        }
    }

    private mutating func readMeta() throws(PodRefusal) {
        let meta: [String: String] = self.meta.serviceMeta
        let own: [String: String] = PodInstance.meta(namespace: "", name: "", uid: "")
        for (index, key) in meta.keys.sorted().enumerated() {
            let name: String = Annotation.prefix + Annotation.metaPrefix + key
            if !Self.isName(key) { throw PodRefusal("\(name): a key has only letters, digits, - and _") }
            if key.hasPrefix("consul-") || own[key] != nil { throw PodRefusal("\(name): the key is reserved") }
            if meta[key, default: ""].utf8.count > 512 { throw PodRefusal("\(name): a value has at most 512 bytes") }
            if index + own.count >= 64 { throw PodRefusal("\(name): a pod has at most \(index) keys") }
        }
        self.plan.meta = meta
        self.plan.tags = try self.items("service-tags")
    }

    // MARK: - Ports

    func isOfSidecar(_ port: Int) -> Bool {
        if port == SidecarPlan.outboundPort { return self.plan.isTransparent }
        return [SidecarPlan.inboundPort, SidecarPlan.statusPort, SidecarPlan.adminPort].contains(port)
    }

    func resolve(_ text: String, in annotation: String) throws(PodRefusal) -> Int {
        guard let port: Int = Manifest.port(text, among: self.ports) else {
            throw PodRefusal(
                annotation: annotation, text, "must be a port from 1 to 65535, or the name of a TCP port of the pod")
        }
        return port
    }

    static func numbers(_ ports: [JSONValue]) -> [Int] {
        ports.compactMap { Manifest.int($0["containerPort"]) }
    }

    private mutating func readPort() throws(PodRefusal) {
        for port: Int in Self.numbers(self.ports) where self.isOfSidecar(port) {
            throw PodRefusal("containerPort \(port) is reserved for the sidecar")
        }
        let name: String = "connect-service-port"
        let taken: [Int] = self.plan.upstreams.map(\.port)
        guard let text: String = self.meta.annotations[name] else {
            var declared: [Int] = Self.numbers(Manifest.tcpPorts(self.containers.first ?? .null))
            // A later webhook may have put its own container first.
            if let earlier: Int = self.earlierPlan?.port, Self.numbers(self.ports).contains(earlier) {
                declared.insert(earlier, at: 0)
            }
            self.plan.port = declared.first { !taken.contains($0) } ?? 0
            return
        }
        let port: Int = try self.resolve(text, in: name)
        if self.isOfSidecar(port) { throw PodRefusal(annotation: name, text, "is reserved for the sidecar") }
        if taken.contains(port) {
            throw PodRefusal(annotation: name, text, "is also a port in \(Annotation.prefix)\(Self.upstreams)")
        }
        self.plan.port = port
    }

    private mutating func readExclusions() throws(PodRefusal) {
        var plan: SidecarPlan = self.plan
        var name: String = Self.exclusion + "inbound-ports"
        for item: String in try self.items(name) { plan.excludedInboundPorts.append(try self.resolve(item, in: name)) }
        plan.excludedInboundPorts.append(SidecarPlan.statusPort)
        name = Self.exclusion + "outbound-ports"
        for item: String in try self.items(name) { plan.excludedOutboundPorts.append(try self.resolve(item, in: name)) }
        name = Self.exclusion + "uids"
        for item: String in try self.items(name) {
            guard let uid = Int32(item), uid >= 0 else {
                throw PodRefusal(annotation: name, item, "must be a user's number")
            }
            plan.excludedUIDs.append(Int(uid))
        }
        name = Self.exclusion + "outbound-cidrs"
        for item: String in try self.items(name) {
            let parts: [String] = Self.parts(item, "/")
            let bits: Int = (IPAddress(parts[0])?.bytes.count ?? 0) * 8
            let length: Int = parts.count == 2 ? Int(parts[1]) ?? -1 : bits
            guard bits > 0, parts.count <= 2, length >= 0, length <= bits else {
                throw PodRefusal(annotation: name, item, "must be a network such as 10.0.0.0/8")
            }
            plan.excludedOutboundCIDRs.append("\(parts[0])/\(length)")
        }
        if plan.isTransparent { self.plan = plan }
    }

    // MARK: - Upstreams

    /// There is at least one part. None has white space around it.
    private static func parts(_ text: String, _ separator: Character) -> [String] {
        text.split(separator: separator, omittingEmptySubsequences: false).map { (piece: Substring) -> String in
            var part: Substring = piece.drop(while: \.isWhitespace)
            while part.last?.isWhitespace == true { part.removeLast() }
            return String(part)
        }
    }

    private mutating func readUpstreams() throws(PodRefusal) {
        for item: String in try self.items(Self.upstreams) {
            let new: SidecarPlan.Upstream = try self.upstream(item)
            for var other in self.plan.upstreams {
                if other.port == new.port { throw PodRefusal(annotation: Self.upstreams, item, "repeats a port") }
                other.port = new.port
                if other == new { throw PodRefusal(annotation: Self.upstreams, item, "repeats a destination") }
            }
            self.plan.upstreams.append(new)
        }
    }

    private func upstream(_ item: String) throws(PodRefusal) -> SidecarPlan.Upstream {
        let malformed = PodRefusal(
            annotation: Self.upstreams, item,
            "must be NAME:PORT[:DATACENTER], NAME.svc[.PEER.peer|.DATACENTER.dc]:PORT or prepared_query:NAME:PORT")
        var parts: [String] = Self.parts(item, ":")
        let isQuery: Bool = parts[0] == "prepared_query"
        if isQuery { parts.removeFirst() }
        guard parts.count == 2 || parts.count == 3, Self.isName(parts[0], with: "-_.") else { throw malformed }
        var upstream = SidecarPlan.Upstream(name: parts[0], port: try self.resolve(parts[1], in: Self.upstreams))
        upstream.isPreparedQuery = isQuery
        if self.isOfSidecar(upstream.port) {
            throw PodRefusal(annotation: Self.upstreams, item, "has a port that is reserved for the sidecar")
        }
        // A port that is given by its name was declared for the upstream.
        if Int(parts[1]) != nil, Self.numbers(self.ports).contains(upstream.port) {
            throw PodRefusal(annotation: Self.upstreams, item, "has the port of a container")
        }
        if parts.count == 3 {
            guard Self.isName(parts[2]) else { throw malformed }
            upstream.datacenter = parts[2]
        }
        let labels: [String] = Self.parts(parts[0], ".")
        guard !isQuery, labels.count >= 2, labels[1] == "svc" else { return upstream }
        guard labels.count.isMultiple(of: 2), !labels.contains("") else { throw malformed }
        upstream.name = labels[0]
        for index: Int in stride(from: 2, to: labels.count, by: 2) {
            let isLocal: Bool = upstream.peer.isEmpty && upstream.datacenter.isEmpty
            switch labels[index + 1] {
            case "peer" where isLocal: upstream.peer = labels[index]
            case "dc" where isLocal: upstream.datacenter = labels[index]
            case "ns", "ap":
                if labels[index] == "default" { continue }
                throw PodRefusal(
                    annotation: Self.upstreams, item, "names a namespace or a partition, and Serai has none")
            default: throw malformed
            }
        }
        return upstream
    }

    // MARK: - Resources

    /// The `resources` of both added containers. 0 means none.
    func resources() throws(PodRefusal) -> JSONValue {
        var requests: [String: String] = [:]
        var limits: [String: String] = [:]
        let defaults: [(String, String, String)] = [("cpu", "50m", "500m"), ("memory", "64Mi", "256Mi")]
        for (resource, usual, bound) in defaults {
            let requestName: String = "sidecar-proxy-\(resource)-request"
            let limitName: String = "sidecar-proxy-\(resource)-limit"
            let wanted: String? = self.meta.annotations[requestName]
            // A default could exceed the resources of the whole pod.
            let request: String = wanted ?? (self.spec["resources"].fields.isEmpty ? usual : "0")
            let least: Double = try Self.quantity(request, in: requestName)
            var limit: String = self.meta.annotations[limitName] ?? "0"
            if self.meta.annotations[limitName] == nil, self.settings.demandedLimits.contains(resource),
                self.spec["resources"].fields.isEmpty
            {
                limit = least > (try Self.quantity(bound, in: limitName)) ? request : bound
            }
            let most: Double = try Self.quantity(limit, in: limitName)
            let exceeds: Bool = most > 0 && least > most
            if exceeds, wanted != nil {
                throw PodRefusal(annotation: requestName, request, "is more than \(limitName)")
            }
            if least > 0 || wanted != nil { requests[resource] = exceeds ? limit : request }
            if most > 0 { limits[resource] = limit }
        }
        return JSONValue(["requests": JSONValue(texts: requests), "limits": JSONValue(texts: limits)])
    }

    private static func quantity(_ text: String, in annotation: String) throws(PodRefusal) -> Double {
        let factors: [String: Double] = [
            "": 1, "m": 1e-3, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "Ki": 0x1p10, "Mi": 0x1p20, "Gi": 0x1p30,
            "Ti": 0x1p40,
        ]
        let digits: Substring = text.prefix { $0.isNumber || $0 == "." }
        let suffix = String(text[digits.endIndex...])
        if let number = Double(digits) {
            if let factor: Double = factors[suffix] { return number * factor }
            if suffix.lowercased().hasPrefix("e"), Int8(suffix.dropFirst()) != nil, let whole = Double(text) {
                return whole
            }
        }
        throw PodRefusal(annotation: annotation, text, "must be a quantity such as 100m or 128Mi")
    }
}
