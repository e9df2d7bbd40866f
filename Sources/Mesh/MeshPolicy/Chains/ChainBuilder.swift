import Units

/// Makes one chain from the entries. The order of the steps decides which error is found first, and is Consul's.
struct ChainBuilder {
    typealias NodeName = DiscoveryChain.NodeName

    /// The largest size of a chain. They limit the work for one chain.
    enum Limit {
        /// Routes, splits, redirects, subsets by default and failover targets, all together.
        static let steps = 10_000
        static let nestedSplitters = 50
        /// Redirects in a row. A write compiles every chain that leads to its entry, so a row of n redirects costs n² / 2 steps.
        /// Only writes have this limit, so longer rows that are stored keep working.
        static let redirects = 100
        /// What a chain repeats: a splitter for each route and leg that leads to it, a resolver for each of its subsets.
        static let bytes = 16 << 20
    }

    let service: String
    let view: ChainView
    var entries: ChainEntries
    /// False accepts what earlier versions have stored: a router without routes for a protocol that has no requests, and more
    /// than `Limit.redirects`.
    let isStrict: Bool

    /// Service names that differ only in case mean the same service. The first spelling counts for the whole chain.
    private var spellings: [String: String] = [:]
    /// The protocol of the first service. All others must have the same.
    private var protocolText: String?
    private var steps = 0
    private var bytes = 0

    var routes: [DiscoveryChain.Route] = []
    /// By service. A leg may lead to another splitter until these are folded.
    var splitters: [String: [DiscoveryChain.Split]] = [:]
    /// By service: the bytes of the folded legs.
    var splitterBytes: [String: Int] = [:]
    /// By the id of their target.
    var resolvers: [String: DiscoveryChain.Resolver] = [:]
    var targets: [String: DiscoveryChain.Target] = [:]
    /// The overrides that had an effect, in the order of their names.
    var effects: [String: String] = [:]

    init(_ service: String, _ view: ChainView, _ entries: consuming ChainEntries, isStrict: Bool) {
        self.service = service
        self.view = view
        self.entries = entries
        self.isStrict = isStrict
    }

    mutating func build() throws(ChainError) -> DiscoveryChain {
        let start = try self.start()
        try self.refuseCircles(from: start)
        let isSplit = !self.splitters.isEmpty
        try self.foldSplitters()
        for route in self.routes {
            if case .splitter(let service) = route.next { try self.count(bytes: self.splitterBytes[service] ?? 0) }
        }
        let spoken = self.protocolText ?? ServiceProtocol.tcp.rawValue
        if !self.hasRequests, isSplit || !self.routes.isEmpty {
            throw ChainError(
                "discovery chain \(quote(self.service)) uses a protocol \(quote(spoken)) "
                    + "that does not permit advanced routing or splitting behavior")
        }
        let shown = self.view.protocol ?? spoken
        if shown != spoken { self.effects["protocol"] = shown }
        let nodes = self.nodes(from: start)
        let used = Set(nodes.values.flatMap(\.targets))
        return DiscoveryChain(
            service: self.service, datacenter: self.view.datacenter, protocol: ServiceProtocol(text: shown),
            protocolText: shown, start: start, nodes: nodes, targets: self.targets.filter { used.contains($0.key) },
            customizationHash: self.customizationHash)
    }

    // MARK: - Routes

    /// True if the caller wants plain connections, which can't be routed or split.
    var leavesOutRoutes: Bool { self.view.protocol.map { !ServiceProtocol(text: $0).isHTTP } ?? false }

    private var hasRequests: Bool { self.protocolText.map { ServiceProtocol(text: $0).isHTTP } ?? false }

    private mutating func start() throws(ChainError) -> NodeName {
        let service = self.spelled(self.service)
        guard let router = self.entries.router(of: service) else { return try self.next(service, subset: "") }
        if self.leavesOutRoutes {
            self.effects["protocol"] = self.view.protocol
            return try self.next(service, subset: "")
        }
        try self.meet(service)
        if router.routes.isEmpty, !self.isStrict, !self.hasRequests { return try self.next(service, subset: "") }
        for route in router.routes {
            try self.step()
            let next = try self.next(route.service.isEmpty ? service : route.service, subset: route.subset)
            self.routes.append(
                DiscoveryChain.Route(
                    match: route.match, action: route.action, next: next, definition: route.definition))
        }
        var match = RouteMatch()
        match.path = .prefix("/")
        self.routes.append(
            DiscoveryChain.Route(
                match: match, action: RouteAction(), next: try self.next(service, subset: ""), definition: nil))
        return .router(service)
    }

    /// A service without a subset leads to its splitter, if there is one.
    private mutating func next(_ service: String, subset: String) throws(ChainError) -> NodeName {
        let service = self.spelled(service)
        if subset.isEmpty, let splitter = try self.splitter(of: service, depth: 0) { return splitter }
        return .resolver(try self.resolve(Location(service: service, subset: subset, datacenter: self.view.datacenter)))
    }

    // MARK: - Bookkeeping

    mutating func spelled(_ service: String) -> String {
        let folded = service.asciiLowercased
        if let known = self.spellings[folded] { return known }
        self.spellings[folded] = service
        return service
    }

    mutating func step() throws(ChainError) {
        self.steps += 1
        if self.steps > Limit.steps {
            throw ChainError(
                "discovery chain \(quote(self.service)) has more than \(Limit.steps) "
                    + "routes, splits, redirects and failover targets")
        }
    }

    mutating func count(bytes: Int) throws(ChainError) {
        self.bytes += bytes
        if self.bytes > Limit.bytes {
            throw ChainError(
                "discovery chain \(quote(self.service)) has more than \(Limit.bytes) bytes, "
                    + "because its routes, splits and subsets multiply")
        }
    }

    /// All services in a chain must have the same protocol.
    mutating func meet(_ service: String) throws(ChainError) {
        let settings = self.entries.settings(of: service)
        // Consul ignores the proxy-defaults if there are service-defaults, even if these have no protocol.
        let written = settings?.protocolText ?? self.entries.proxyDefaults()?.protocolText ?? ""
        let spoken = written.isEmpty ? ServiceProtocol.tcp.rawValue : written
        guard let first = self.protocolText else { return self.protocolText = spoken }
        if spoken == first { return }
        throw ChainError(
            "discovery chain \(quote(self.service)) uses inconsistent protocols; "
                + "service \(quote(service)) has \(quote(spoken)) which is not \(quote(first))")
    }

    // MARK: - The result

    private func nodes(from start: NodeName) -> [NodeName: DiscoveryChain.Node] {
        var nodes: [NodeName: DiscoveryChain.Node] = [:]
        var left = [start]
        while let name = left.popLast() {
            if nodes[name] != nil { continue }
            switch name {
            case .router:
                nodes[name] = .router(self.routes)
                left += self.routes.map(\.next)
            case .splitter(let service):
                let splits = self.splitters[service] ?? []
                nodes[name] = .splitter(splits)
                left += splits.map(\.next)
            case .resolver(let id): nodes[name] = self.resolvers[id].map { .resolver($0) }
            }
        }
        return nodes
    }

    /// Eight hexadecimal digits (FNV-1a, 64 bits, folded).
    private var customizationHash: String {
        if self.effects.isEmpty { return "" }
        var hash: UInt64 = 0xCBF2_9CE4_8422_2325
        for (name, value) in self.effects.sorted(by: { $0.key < $1.key }) {
            for byte in Array("\(name)=\(value)\n".utf8) { hash = (hash ^ UInt64(byte)) &* 0x0000_0100_0000_01B3 }
        }
        let digits = String(UInt32(truncatingIfNeeded: hash ^ (hash >> 32)), radix: 16)
        return String(repeating: "0", count: 8 - digits.count) + digits
    }
}

extension ServiceProtocol {
    /// Unknown words act like `tcp`.
    init(text: String) { self = ServiceProtocol(rawValue: text.asciiLowercased) ?? .tcp }
}

extension DiscoveryChain.Node {
    /// The ids of the targets to which this node leads.
    fileprivate var targets: [String] {
        if case .resolver(let resolver) = self { [resolver.target] + resolver.failover } else { [] }
    }
}
