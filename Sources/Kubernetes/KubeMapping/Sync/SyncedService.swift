import Units

/// Why a Service is not in the catalog as its author wants it.
public struct SyncProblem: Sendable, Equatable {
    /// The reason of the Event.
    public enum Reason: String, Sendable {
        case invalidAnnotation = "InvalidAnnotation"
        case unknownAnnotation = "UnknownAnnotation"
        case nameRefused = "NameRefused"
        case notSynced = "NotSynced"
    }

    public let reason: Reason
    public let message: String

    init(_ reason: Reason, _ message: String) {
        self.reason = reason
        self.message = message.printable
    }
}

/// A Service whose annotations were read.
struct SyncedService: Sendable {
    private static let annotations: Set<String> = [
        "service-sync", "service-name", "service-port", "service-tags", "service-weight",
    ]
    private static let systemNamespaces: Set<String> = ["kube-system", "kube-public"]
    /// For the tags, and for the meta. Each instance repeats them.
    private static let mostBytes: Int = 4096
    /// An agent allows 64 pairs. An endpoint adds four.
    private static let mostPairs: Int = 60

    let source: KubeService
    /// The fields that all instances share. Nil if the Service is not synced.
    private(set) var template: SyncedInstance?
    private(set) var isGranted: Bool = false
    private(set) var problems: [SyncProblem] = []
    private var port: KubeService.Port?
    /// A number in `service-port` is registered as it is, as in Consul.
    private var fixedPort: Int?

    /// The name in the catalog, in lower case.
    var claim: String? { self.template?.name.asciiLowercased }

    init(_ source: KubeService, grants: NameGrants, syncsByDefault: Bool) {
        self.source = source
        let annotations: [String: String] = source.meta.annotations
        let wish: Bool? = annotations["service-sync"].flatMap(Annotation.flag)
        if wish == nil, annotations["service-sync"] != nil { self.reject("service-sync", "must be true or false") }
        for name in annotations.keys.sorted()
        where !Self.annotations.contains(name) && !name.hasPrefix(Annotation.metaPrefix) {
            self.problems.append(
                SyncProblem(.unknownAnnotation, "\(Annotation.prefix)\(name) has no effect on a Service"))
        }
        guard wish ?? (syncsByDefault && !Self.systemNamespaces.contains(source.meta.namespace)) else {
            self.checkForMesh(grants)
            return
        }
        guard source.kind != .externalName else {
            if wish == true { self.problems.append(SyncProblem(.notSynced, "an ExternalName Service is not synced")) }
            return
        }
        var template = SyncedInstance(name: "")
        self.readDetails(into: &template)
        let hasPort: Bool = self.readPort()
        guard let name = self.readName(grants), hasPort else { return }
        template.name = name
        self.template = template
    }

    /// `ClusterAddresses` reads these annotations, also of a Service that is not synced.
    private mutating func checkForMesh(_ grants: NameGrants) {
        let meta: ObjectMeta = self.source.meta
        let effect: String = "the Service leads only to its endpoints"
        if meta.annotations["service-port"] != nil, self.source.chosenPort?.isTCP != true {
            self.reject("service-port", "must be the name or number of a TCP port of the Service", so: effect)
        }
        if let name = meta.annotations["service-name"], !grants.allows(name, in: meta.namespace) {
            self.reject("service-name", "is not granted by the chart's names.\(meta.namespace)", so: effect)
        }
    }

    private mutating func reject(_ annotation: String, _ rule: String, so effect: String = "it is ignored") {
        self.problems.append(SyncProblem(.invalidAnnotation, "\(Annotation.prefix)\(annotation) \(rule), so \(effect)"))
    }

    private static func isWord(_ text: String) -> Bool {
        (1...128).contains(text.utf8.count)
            && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
    }

    func refusal(of name: String, _ why: String) -> SyncProblem {
        let namespace: String = self.source.meta.namespace
        return SyncProblem(
            .nameRefused,
            "the name \(name) \(why), so the Service is not synced. Set \(Annotation.prefix)service-name to a name that "
                + "the chart's names.\(namespace) allows, or add this one there")
    }

    private mutating func readName(_ grants: NameGrants) -> String? {
        let meta: ObjectMeta = self.source.meta
        let usual: String = "\(meta.name)-\(meta.namespace)"
        let name: String = meta.annotations["service-name"].map { Annotation.list($0).joined(separator: ",") } ?? usual
        self.isGranted = grants.allows(name, in: meta.namespace)
        if !Self.isWord(name) {
            self.reject("service-name", "must have 1 to 128 letters, digits, - or _", so: "the Service is not synced")
        } else if NameGrants.isReserved(name) {
            self.problems.append(
                SyncProblem(.nameRefused, "the name \(name) is reserved, so the Service is not synced"))
        } else if !self.isGranted, name != usual {
            self.problems.append(self.refusal(of: name, "is not granted to this namespace"))
        } else if !self.isGranted, grants.isPromised(name, outside: meta.namespace) {
            self.problems.append(self.refusal(of: name, "is granted to another namespace"))
        } else {
            return name
        }
        return nil
    }

    private mutating func readPort() -> Bool {
        self.port = self.source.chosenPort
        guard let wanted = self.source.meta.annotations["service-port"] else { return true }
        if let number = Int(wanted), (1...65_535).contains(number) { self.fixedPort = number }
        if self.port != nil || self.fixedPort != nil { return true }
        self.reject(
            "service-port", "must name a port of this Service, or be from 1 to 65535", so: "the Service is not synced")
        return false
    }

    private mutating func readDetails(into template: inout SyncedInstance) {
        let meta: ObjectMeta = self.source.meta
        template.tags = ["k8s"]
        if meta.annotations["service-tags", default: ""].utf8.count > Self.mostBytes {
            self.reject("service-tags", "has more than \(Self.mostBytes) bytes")
        } else {
            template.tags += meta.serviceTags
        }
        if let text = meta.annotations["service-weight"] {
            if let weight = Int(text), (1...65_535).contains(weight) {
                template.weight = weight
            } else {
                self.reject("service-weight", "must be from 1 to 65535")
            }
        }
        template.meta = ["external-source": "kubernetes", SyncedInstance.namespaceKey: meta.namespace]
        for port in self.source.ports.prefix(32) { template.meta["port-" + port.name] = String(port.port) }
        var room: Int = Self.mostBytes
        for (key, value) in meta.serviceMeta.sorted(by: { $0.key < $1.key }) {
            let size: Int = key.utf8.count + value.utf8.count
            if key == "external-source" || key.hasPrefix("external-k8s-") {
                self.reject(Annotation.metaPrefix + key, "has a reserved key")
            } else if value.utf8.count > 512 {
                self.reject(Annotation.metaPrefix + key, "has more than 512 bytes")
            } else if size > room || template.meta.count >= Self.mostPairs {
                self.reject(Annotation.metaPrefix + key, "exceeds \(Self.mostPairs) pairs or \(Self.mostBytes) bytes")
            } else {
                template.meta[key] = value
                room -= size
            }
        }
    }

    /// The instances by their ids. One with several endpoints behind it is ready if any of them is.
    /// - Parameter hosts: the addresses of the nodes, by their names.
    func instances(
        of slices: [EndpointSlice], hosts: [String: String], meshedPods: Set<String>
    ) -> [String: SyncedInstance] {
        guard let template else { return [:] }
        let source: KubeService = self.source
        var found: [String: SyncedInstance] = [:]
        func add(_ address: String, _ port: Int, isReady: Bool, meta: [(String, String?)] = []) {
            var instance: SyncedInstance = template
            instance.id = "\(source.meta.name)_\(source.meta.namespace)_\(address.asciiLowercased)_\(port)"
            if found[instance.id]?.isReady == true { return }
            (instance.address, instance.port, instance.isReady) = (address, port, isReady)
            for (key, value) in meta { instance.meta[key] = value }
            found[instance.id] = instance
        }
        func isPlain(_ endpoint: EndpointSlice.Endpoint) -> Bool {
            endpoint.pod.map { meshedPods.contains($0) } != true
        }

        if !source.externalIPs.isEmpty || source.kind == .loadBalancer {
            let all: [EndpointSlice.Endpoint] = slices.flatMap(\.endpoints)
            let plain: [EndpointSlice.Endpoint] = all.filter(isPlain)
            if plain.isEmpty, !all.isEmpty { return [:] }
            for address in source.externalIPs.isEmpty ? source.ingress : source.externalIPs {
                add(address, self.fixedPort ?? self.port?.port ?? 0, isReady: plain.contains(where: \.isReady))
            }
            return found
        }
        for slice in slices {
            // Pods that lack a named target port are in a slice without that port.
            let target: Int? = if let port = self.port { slice.ports[port.name] } else { 0 }
            guard let port = self.fixedPort ?? (source.kind == .nodePort ? self.port?.nodePort : target) else {
                continue
            }
            for endpoint in slice.endpoints where isPlain(endpoint) {
                var meta: [(String, String?)] = [
                    ("external-k8s-node-name", endpoint.node), ("external-k8s-topology-zone", endpoint.zone),
                ]
                if source.kind != .nodePort {
                    meta.append(("external-k8s-ref-kind", endpoint.targetKind))
                    meta.append(("external-k8s-ref-name", endpoint.targetName))
                    add(endpoint.address, port, isReady: endpoint.isReady, meta: meta)
                } else if let address = hosts[endpoint.node ?? ""] {
                    add(address, port, isReady: endpoint.isReady, meta: meta)
                }
            }
        }
        return found
    }
}
