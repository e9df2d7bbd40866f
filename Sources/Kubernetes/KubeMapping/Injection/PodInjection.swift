import JSON

/// Gives one pod its sidecar. The pod may have one already: it is a copy, or the API server asks a second time.
struct PodInjection {
    /// A container serves for this time after its pod's end is announced.
    private static let drainSeconds: Int = 5
    /// Linux starts no program that has a variable of 128 KiB.
    private static let mostPlanBytes: Int = 100_000
    /// This bounds the work and the patch, which grow with containers times upstreams.
    private static let mostContainers: Int = 100

    let pod: JSONValue
    let spec: JSONValue
    let meta: ObjectMeta
    let namespace: String
    let settings: InjectionSettings
    /// The containers of an earlier injection.
    let earlier: [JSONValue]
    let earlierPlan: SidecarPlan?
    let initContainers: [JSONValue]
    let containers: [JSONValue]
    /// The TCP ports that the application's containers declare.
    let ports: [JSONValue]
    var plan: SidecarPlan
    var warnings: [String] = []

    init(_ pod: JSONValue, namespace: String, settings: InjectionSettings) {
        let spec: JSONValue = pod["spec"]
        let earlier: [JSONValue] = spec["initContainers"].elements.filter(Self.isInjected)
        let own: [JSONValue] = spec["initContainers"].elements.filter { !Self.isInjected($0) }
        self.pod = pod
        self.spec = spec
        self.meta = ObjectMeta(of: pod)
        self.namespace = namespace
        self.settings = settings
        self.earlier = earlier
        self.earlierPlan = try? SidecarPlan(
            text: Manifest.variable(SidecarPlan.variable, of: earlier.last ?? .null) ?? "")
        self.initContainers = own
        self.containers = spec["containers"].elements
        self.ports = (spec["containers"].elements + own).flatMap(Manifest.tcpPorts)
        self.plan = SidecarPlan(
            service: spec["serviceAccountName"].text ?? "default", agent: settings.agent,
            authMethod: settings.authMethod)
    }

    mutating func patch() throws(PodRefusal) -> [JSONValue] {
        try self.checkPod()
        try self.readAnnotations()
        var containers: [JSONValue] = []
        var initContainers: [JSONValue] = []
        for container: JSONValue in self.containers {
            let adapted: JSONValue = try self.adapt(container)
            containers.append(self.draining(adapted))
        }
        for container: JSONValue in self.initContainers { initContainers.append(try self.adapt(container)) }
        guard self.plan.text.utf8.count <= Self.mostPlanBytes else {
            throw PodRefusal("the probes and the annotations \(Annotation.prefix)* exceed \(Self.mostPlanBytes) bytes")
        }
        if self.plan.port == 0, !self.plan.probes.isEmpty || self.ports.count > self.plan.upstreams.count {
            self.warnings.append(
                "the mesh can't call this pod: name its port in \(Annotation.prefix)connect-service-port")
        }
        let added: [JSONValue] = try self.addedContainers()
        let volumes: [JSONValue] = self.spec["volumes"].elements.filter { !Self.isAddedVolume($0) }
        var patch: [JSONValue] = self.set("spec", "initContainers", to: .array(added + initContainers))
        patch += self.set("spec", "containers", to: .array(containers))
        patch += self.set("spec", "volumes", to: .array(Self.addedVolumes + volumes))
        var secrets: [JSONValue] = self.spec["imagePullSecrets"].elements
        for name: String in self.settings.pullSecrets where !secrets.map(Manifest.name).contains(name) {
            secrets.append(JSONValue(texts: ["name": name]))
        }
        if !secrets.isEmpty { patch += self.set("spec", "imagePullSecrets", to: .array(secrets)) }
        for name: String in ["annotations", "labels"] {
            var marked: JSONValue = Manifest.setting(
                PodInstance.injectedLabel, to: .string("injected"), in: self.pod["metadata"][name])
            if name == "annotations" { marked = self.announcingMetrics(Self.allowingEviction(marked)) }
            patch += self.set("metadata", name, to: marked)
        }
        return patch
    }

    /// `add` also replaces a field (RFC 6902 §4.1).
    private func set(_ part: String, _ name: String, to value: JSONValue) -> [JSONValue] {
        if self.pod[part][name] == value { return [] }
        return [JSONValue(["op": .string("add"), "path": .string("/\(part)/\(name)"), "value": value])]
    }

    private static func hasAddedName(_ container: JSONValue) -> Bool {
        [SidecarPlan.initContainer, SidecarPlan.proxyContainer].contains(Manifest.name(container))
    }

    private static func isInjected(_ container: JSONValue) -> Bool {
        Self.hasAddedName(container) && Manifest.variable(SidecarPlan.variable, of: container) != nil
    }

    private func checkPod() throws(PodRefusal) {
        if self.spec["hostNetwork"].flag == true {
            throw PodRefusal("\(Annotation.prefix)connect-inject: a pod with hostNetwork can't have a sidecar")
        }
        if self.spec["os"]["name"].text == "windows" {
            throw PodRefusal("\(Annotation.prefix)connect-inject: the sidecar runs only on Linux")
        }
        let all: [JSONValue] = self.containers + self.initContainers
        guard !self.containers.isEmpty, all.count <= Self.mostContainers else {
            throw PodRefusal("a pod in the mesh needs 1 to \(Self.mostContainers) containers")
        }
        for container: JSONValue in all {
            let name: String = Manifest.name(container)
            if Self.hasAddedName(container) {
                throw PodRefusal("the container name \(name) is reserved for the sidecar")
            }
            if name == "consul-dataplane" || name == "consul-connect-inject-init" {
                throw PodRefusal("the pod already has Consul's container \(name), and can be in only one mesh")
            }
            if let mount: JSONValue = container["volumeMounts"].elements.first(where: Self.isAddedVolume) {
                throw PodRefusal("container \(name): the volume \(Manifest.name(mount)) is reserved for the sidecar")
            }
            let user: Int? =
                Manifest.int(container["securityContext"]["runAsUser"])
                ?? Manifest.int(self.spec["securityContext"]["runAsUser"])
            if user == SidecarPlan.proxyUID {
                throw PodRefusal("container \(name): runAsUser \(SidecarPlan.proxyUID) is reserved for the sidecar")
            }
        }
    }

    // MARK: - The application's containers

    private mutating func adapt(_ original: JSONValue) throws(PodRefusal) -> JSONValue {
        var container: JSONValue = self.withVariables(original)
        let rewrites: Bool = try self.flag("transparent-proxy-overwrite-probes") ?? true
        for name: String in ["startupProbe", "readinessProbe", "livenessProbe"] {
            let earlier: SidecarPlan.Probe? = try self.earlierProbe(name, of: original)
            var found: SidecarPlan.Probe? = earlier
            if earlier == nil { found = try Self.probe(name, of: original) }
            guard var probe: SidecarPlan.Probe = found else { continue }
            if self.isOfSidecar(probe.port) {
                throw PodRefusal(
                    "container \(Manifest.name(original)): port \(probe.port) of \(name) is reserved for the sidecar")
            }
            guard rewrites || earlier != nil else {
                self.warnIfRedirected(probe.port, name, of: original)
                continue
            }
            probe.timeoutSeconds = max(Manifest.int(original[name]["timeoutSeconds"]) ?? 1, 1)
            let request: JSONValue = Manifest.statusRequest("\(SidecarPlan.probePath)\(self.plan.probes.count)")
            var written: JSONValue = Manifest.setting("httpGet", to: request, in: original[name])
            for other: String in ["tcpSocket", "grpc"] { written = Manifest.setting(other, to: .null, in: written) }
            container = Manifest.setting(name, to: written, in: container)
            self.plan.probes.append(probe)
        }
        // The sidecar runs no hooks, because everybody can reach its port.
        for hook: String in ["postStart", "preStop"] {
            let action: JSONValue = original["lifecycle"][hook]["httpGet"]
            guard action["host"].isNull, let port: Int = Self.port(of: action, in: original) else { continue }
            self.warnIfRedirected(port, hook, of: original)
        }
        return container
    }

    private mutating func warnIfRedirected(_ port: Int, _ what: String, of container: JSONValue) {
        guard self.plan.isTransparent, !self.plan.excludedInboundPorts.contains(port) else { return }
        self.warnings.append(
            "container \(Manifest.name(container)): \(what) reaches port \(port) only if it is in "
                + "\(Annotation.prefix)transparent-proxy-exclude-inbound-ports")
    }

    /// The original of a probe that is already rewritten.
    private func earlierProbe(_ name: String, of container: JSONValue) throws(PodRefusal) -> SidecarPlan.Probe? {
        let action: JSONValue = container[name]["httpGet"]
        guard Manifest.int(action["port"]) == SidecarPlan.statusPort, let path: String = action["path"].text,
            path.hasPrefix(SidecarPlan.probePath)
        else { return nil }
        let probes: [SidecarPlan.Probe] = self.earlierPlan?.probes ?? []
        guard let index = Int(path.dropFirst(SidecarPlan.probePath.count)), probes.indices.contains(index) else {
            throw PodRefusal(
                "container \(Manifest.name(container)): \(name) was rewritten for another pod's sidecar. Use the original."
            )
        }
        return probes[index]
    }

    /// Nil for a probe that the kubelet does not send to the pod's address.
    private static func probe(_ name: String, of container: JSONValue) throws(PodRefusal) -> SidecarPlan.Probe? {
        let kinds: [(String, SidecarPlan.Probe.Kind)] = [("httpGet", .http), ("tcpSocket", .tcp), ("grpc", .grpc)]
        for (field, kind) in kinds {
            let action: JSONValue = container[name][field]
            if action.isNull || !(action["host"].text ?? "").isEmpty { continue }
            guard let port: Int = Self.port(of: action, in: container) else {
                throw PodRefusal("container \(Manifest.name(container)): the port of \(name) is not one of its ports")
            }
            var probe = SidecarPlan.Probe(kind: kind, port: port)
            probe.service = action["service"].text ?? ""
            if kind == .http {
                let path: String = action["path"].text ?? ""
                probe.path = path.hasPrefix("/") ? path : "/" + path
                probe.headers = action["httpHeaders"].elements.map(SidecarPlan.Header.init(json:))
                if action["scheme"].text == "HTTPS" { probe.kind = .https }
            }
            return probe
        }
        return nil
    }

    /// The kubelet looks for a port's name only in the same container.
    private static func port(of action: JSONValue, in container: JSONValue) -> Int? {
        let number: Int = Manifest.int(action["port"]) ?? 0
        return Manifest.port(action["port"].text ?? String(number), among: container["ports"].elements)
    }

    /// The upstreams' variables come first, because `$(NAME)` sees only earlier ones. The container's own values win.
    private func withVariables(_ container: JSONValue) -> JSONValue {
        let new: [String: String] = Self.variables(self.plan.upstreams)
        let old: [String: String] = Self.variables(self.earlierPlan?.upstreams ?? [])
        if new.isEmpty && old.isEmpty { return container }
        let own: [JSONValue] = container["env"].elements.filter { (variable: JSONValue) -> Bool in
            guard let value: String = variable["value"].text else { return true }
            return value != new[Manifest.name(variable)] && value != old[Manifest.name(variable)]
        }
        let taken = Set<String>(own.map(Manifest.name))
        var added: [JSONValue] = []
        for name: String in new.keys.sorted() where !taken.contains(name) {
            added.append(Manifest.pair(name, new[name] ?? ""))
        }
        return Manifest.setting("env", to: .array(added + own), in: container)
    }

    private static func variables(_ upstreams: [SidecarPlan.Upstream]) -> [String: String] {
        var variables: [String: String] = [:]
        // An older Kubernetes refuses a variable that begins with a digit.
        for upstream in upstreams where !upstream.isPreparedQuery && upstream.name.first?.isLetter == true {
            let letters: [Character] = upstream.name.uppercased().map { $0 == "-" ? "_" : $0 }
            variables["\(String(letters))_CONNECT_SERVICE_HOST"] = "127.0.0.1"
            variables["\(String(letters))_CONNECT_SERVICE_PORT"] = String(upstream.port)
        }
        return variables
    }

    /// The application keeps at least half of the grace period.
    private func draining(_ container: JSONValue) -> JSONValue {
        let grace: Int = Manifest.int(self.spec["terminationGracePeriodSeconds"]) ?? 30
        let seconds: Int = min(Self.drainSeconds, grace / 2)
        guard self.plan.port != 0, seconds > 0, container["lifecycle"]["preStop"].isNull else { return container }
        let hook = JSONValue(["sleep": JSONValue(["seconds": JSONValue(integer: seconds)])])
        return Manifest.setting(
            "lifecycle", to: Manifest.setting("preStop", to: hook, in: container["lifecycle"]), in: container)
    }
}
