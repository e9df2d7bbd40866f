import APIModel
import JSON
import LocalAgent
import MeshPolicy
import Protocol
import Registry
import Units

extension ProxyRegistration {
    private typealias Block = FieldReader<ProxyBlock>
    private typealias UpstreamBlock = FieldReader<ProxyBlock.Upstream>

    /// Reads the catalog's row. Throws if Envoy can't be configured for the service. The error text is for whoever started the
    /// proxy.
    public init(_ row: LogService) throws(XdsError) {
        self.init()
        guard let kind = Kind(rawValue: row.kind) else {
            let what =
                row.kind.isEmpty ? "a service, not a proxy" : "a \(row.kind), which this version does not support"
            throw .notAProxy("\"\(row.id)\" is \(what)")
        }
        self.id = row.id
        self.kind = kind
        self.service = row.name
        self.address = row.address
        self.port = Int(row.port)
        self.nearness = Nearness(locality: ConnectBlock([UInt8](row.connectJson)).locality)
        self.taggedAddresses = row.taggedAddresses.mapValues { .init(address: $0.address, port: Int($0.port)) }
        var block: Block
        do throws(JSONError) {
            block = Block(row.proxyJson.isEmpty ? .null : try JSONValue.parse([UInt8](row.proxyJson)), at: "Proxy.")
        } catch {
            throw .notAProxy("the Proxy block of \"\(row.id)\" can't be read: \(error.text)")
        }
        let config = ProxyConfig(block.take(\.config), of: kind == .sidecar ? .sidecar : .gateway, at: "Config.")
        self.config = config.values
        self.problems = config.withoutEffect
        self.meshGatewayMode = self.read(gateway: block.take(\.meshGateway), at: block.path)
        if kind == .sidecar {
            self.readService(&block)
            self.readRedirection(&block)
            for upstream in try block.list(\.upstreams) { try self.read(upstream: upstream) }
            try self.readExposedPaths(&block)
        }
        if let address = self.config["bind_address"]?.text, listeningAddress(address) == nil {
            throw .notAProxy("Proxy.Config.bind_address must be an IP address, not \"\(address)\"")
        }
        // Both name what is always done.
        block.skip("MutualTLSMode", if: "strict")
        block.skip(ProxyBlock.name(of: \.mode), if: "direct")
        self.problems += block.unread
    }

    private mutating func readService(_ block: inout Block) {
        let (service, address) = (block.take(\.destinationServiceName), block.take(\.localServiceAddress))
        if !service.isEmpty { self.service = service }
        if !address.isEmpty { self.localAddress = address }
        self.serviceID = block.take(\.destinationServiceID)
        self.localPort = block.port(\.localServicePort)
        self.localSocketPath = block.take(\.localServiceSocketPath)
        for (place, port) in block.take(\.localServicePorts).enumerated() {
            guard !port.name.isEmpty, (1...65_535).contains(port.port) else {
                self.problems.append("Proxy.LocalServicePorts[\(place)] has no effect: it needs a Name and a Port")
                continue
            }
            self.localPorts.append(LocalPort(name: port.name.asciiLowercased, port: port.port))
        }
    }

    private mutating func readRedirection(_ block: inout Block) {
        let mode = block.take(\.mode).asciiLowercased
        if ["direct", "transparent"].contains(mode) {
            self.isRedirected = mode == "transparent"
        } else if !mode.isEmpty {
            self.problems.append("Proxy.Mode has no effect: \"\(mode)\" is none of direct, transparent")
        }
        var details = block.object(\.transparentProxy)
        if case let port = details.take(\.outboundListenerPort), port > 0 { self.outboundPort = port }
        // The proxies of the callers read this from the catalog.
        _ = details.take(\.dialedDirectly)
        self.problems += details.unread
    }

    private mutating func read(gateway: ProxyBlock.MeshGateway, at path: String) -> MeshGatewayMode? {
        var problem: String? = MeshGatewayMode.problem(of: gateway.mode)
        if gateway.isWanted, self.kind == .terminatingGateway { problem = "this gateway has no upstreams" }
        if let problem { self.problems.append("\(path)MeshGateway.Mode has no effect: \(problem)") }
        return MeshGatewayMode(rawValue: gateway.mode)
    }

    private mutating func readExposedPaths(_ block: inout Block) throws(XdsError) {
        var expose = block.object(\.expose)
        self.exposesChecks = expose.take(\.checks)
        for var path in try expose.list(\.paths) {
            let spoken = path.take(\.protocol).asciiLowercased
            self.exposedPaths.append(
                ExposedPath(
                    path: path.take(\.path), localPort: path.port(\.localPathPort),
                    listenerPort: path.port(\.listenerPort),
                    protocol: ServiceProtocol(rawValue: spoken) ?? .http))
            // This only says who wrote the path.
            _ = path.take(\.parsedFromCheck)
            self.problems += path.unread
        }
        self.problems += expose.unread
    }

    // MARK: - Upstreams

    private mutating func read(upstream block: UpstreamBlock) throws(XdsError) {
        var (block, upstream) = (block, Upstream())
        upstream.service = block.take(\.destinationName)
        upstream.isQuery = block.take(\.destinationType) == "prepared_query"
        upstream.port = block.take(\.destinationPort).asciiLowercased
        upstream.datacenter = block.take(\.datacenter)
        if case let peer = block.take(\.destinationPeer), !peer.isEmpty { upstream.peer = peer.asciiLowercased }
        let config = ProxyConfig(block.take(\.config), of: .upstream, at: block.path + "Config.")
        upstream.config = config.values
        upstream.bind = try self.readBind(&block, of: upstream.service)
        if let why = Self.whyUnreachable(&block, upstream) {
            return self.unusableUpstreams.append(.unusable(upstream: upstream.service, why))
        }
        if !upstream.port.isEmpty, config.values["protocol"].map({ $0 != .string("tcp") }) == true {
            self.problems.append("\(block.path)Config.protocol has no effect: a DestinationPort gets plain connections")
        }
        upstream.meshGatewayMode = self.read(gateway: block.take(\.meshGateway), at: block.path)
        self.problems += config.withoutEffect + block.unread
        self.upstreams.append(upstream)
    }

    /// Such an upstream must not lead to the service that has the same name here.
    private static func whyUnreachable(_ block: inout UpstreamBlock, _ upstream: Upstream) -> String? {
        if upstream.isQuery, !upstream.port.isEmpty { return "a prepared query can't have a DestinationPort" }
        if Place.peer(of: upstream.datacenter.asciiLowercased) != nil {
            return "its Datacenter is no datacenter's name: name a peer in DestinationPeer"
        }
        if upstream.peer != nil, upstream.isQuery || !upstream.port.isEmpty || !upstream.datacenter.isEmpty {
            return "a DestinationPeer can't be combined with a Datacenter, a DestinationPort or a prepared query"
        }
        for property in [\ProxyBlock.Upstream.destinationNamespace, \.destinationPartition]
        where !["", "default"].contains(block.take(property)) {
            return "its \(ProxyBlock.Upstream.name(of: property)) is not \"default\", and there is no other"
        }
        if case .port(_, let port) = upstream.bind, !(1...65_535).contains(port) {
            return "its LocalBindPort must be a port from 1 to 65535"
        }
        return upstream.service.isEmpty ? "it has no DestinationName" : nil
    }

    private mutating func readBind(_ block: inout UpstreamBlock, of service: String) throws(XdsError)
        -> ProxySnapshot.Bind
    {
        if case let path = block.take(\.localBindSocketPath), !path.isEmpty {
            let text = block.take(\.localBindSocketMode)
            // Envoy refuses a listener with other bits.
            let mode = UInt32(text, radix: 8).flatMap { $0 <= 0o777 ? $0 : nil }
            if mode == nil, !text.isEmpty {
                self.problems.append("\(block.path)LocalBindSocketMode has no effect: write it like \"0660\"")
            }
            return .socket(path: path, mode: mode ?? 0)
        }
        let text = block.take(\.localBindAddress)
        guard let address = listeningAddress(text.isEmpty ? "127.0.0.1" : text) else {
            throw .notAProxy("LocalBindAddress of \"\(service)\" must be an IP address, not \"\(text)\"")
        }
        return .port(address: address, port: block.port(\.localBindPort))
    }
}

extension FieldReader {
    fileprivate mutating func list<Part: APIObject>(
        _ property: KeyPath<Object, [Part]>
    ) throws(XdsError) -> [FieldReader<Part>] {
        guard let list = self.objects(property) else { throw .notAProxy("\(self.path(of: property)) must be a list") }
        return list
    }

    /// 0 in place of a negative number.
    fileprivate mutating func port(_ property: KeyPath<Object, Int>) -> Int { max(0, self.take(property)) }

    /// A sentence for each field that says something and was not taken.
    fileprivate var unread: [String] {
        self.rest.filter { !$0.value.isBlank }.keys.sorted().map {
            "\(self.path)\($0) has no effect: Serai does not use it in this registration"
        }
    }
}
