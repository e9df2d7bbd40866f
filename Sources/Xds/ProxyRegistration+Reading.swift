import JSON
import LocalAgent
import MeshPolicy
import Protocol
import Units

extension ProxyRegistration {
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
        self.taggedAddresses = row.taggedAddresses.mapValues { .init(address: $0.address, port: Int($0.port)) }
        var block: Block
        do throws(JSONError) {
            block = Block(row.proxyJson.isEmpty ? .null : try JSONValue.parse([UInt8](row.proxyJson)), at: "Proxy.")
        } catch {
            throw .notAProxy("the Proxy block of \"\(row.id)\" can't be read: \(error.text)")
        }
        let config = ProxyConfig(block.take("Config").fields, of: kind == .sidecar ? .sidecar : .gateway, at: "Config.")
        self.config = config.values
        self.problems = config.withoutEffect
        self.takeMeshGateway(&block)
        if kind == .sidecar {
            self.takeService(&block)
            self.takeRedirection(&block)
            for upstream in try block.list("Upstreams") { try self.take(upstream: upstream) }
            try self.takeExposedPaths(&block)
        }
        if let address = self.config["bind_address"]?.text, listeningAddress(address) == nil {
            throw .notAProxy("Proxy.Config.bind_address must be an IP address, not \"\(address)\"")
        }
        // Both name what is always done.
        block.skip("MutualTLSMode", if: "strict")
        block.skip("Mode", if: "direct")
        self.problems += block.unread
    }

    private mutating func takeService(_ block: inout Block) {
        if let service = block.take("DestinationServiceName").text { self.service = service }
        // This tells `connect envoy -sidecar-for` and the checks which instance is meant.
        _ = block.take("DestinationServiceID")
        if let address = block.take("LocalServiceAddress").text, !address.isEmpty { self.localAddress = address }
        self.localPort = block.take("LocalServicePort").count ?? 0
        self.localSocketPath = block.take("LocalServiceSocketPath").text ?? ""
        for (place, port) in block.take("LocalServicePorts").elements.map(\.fields).enumerated() {
            guard let name = port["Name"]?.text, !name.isEmpty, let number = port["Port"]?.count,
                (1...65_535).contains(number)
            else {
                self.problems.append("Proxy.LocalServicePorts[\(place)] has no effect: it needs a Name and a Port")
                continue
            }
            self.localPorts.append(LocalPort(name: name.asciiLowercased, port: number))
        }
    }

    private mutating func takeRedirection(_ block: inout Block) {
        let mode = (block.take("Mode").text ?? "").asciiLowercased
        if ["direct", "transparent"].contains(mode) {
            self.isRedirected = mode == "transparent"
        } else if !mode.isEmpty {
            self.problems.append("Proxy.Mode has no effect: \"\(mode)\" is none of direct, transparent")
        }
        var details = block.object("TransparentProxy")
        if let port = details.take("OutboundListenerPort").count, port > 0 { self.outboundPort = port }
        // The proxies of the callers read this from the catalog.
        _ = details.take("DialedDirectly")
        self.problems += details.unread
    }

    private mutating func takeMeshGateway(_ block: inout Block) {
        var gateway = block.object("MeshGateway")
        if ["", "none"].contains(gateway.take("Mode").text ?? "") { return }
        self.problems.append("\(gateway.path)Mode has no effect: \(ConfigEntry.noMeshGateways)")
    }

    private mutating func takeExposedPaths(_ block: inout Block) throws(XdsError) {
        var expose = block.object("Expose")
        if expose.take("Checks") == .bool(true) {
            self.problems.append("Proxy.Expose.Checks has no effect: agents check services directly")
        }
        for var path in try expose.list("Paths") {
            let spoken = (path.take("Protocol").text ?? "").asciiLowercased
            self.exposedPaths.append(
                ExposedPath(
                    path: path.take("Path").text ?? "", localPort: path.take("LocalPathPort").count ?? 0,
                    listenerPort: path.take("ListenerPort").count ?? 0,
                    protocol: ServiceProtocol(rawValue: spoken) ?? .http))
            // This only says who wrote the path.
            _ = path.take("ParsedFromCheck")
            self.problems += path.unread
        }
        self.problems += expose.unread
    }

    // MARK: - Upstreams

    private mutating func take(upstream block: Block) throws(XdsError) {
        var (block, upstream) = (block, Upstream())
        upstream.service = block.take("DestinationName").text ?? ""
        upstream.port = (block.take("DestinationPort").text ?? "").asciiLowercased
        upstream.datacenter = block.take("Datacenter").text ?? ""
        let config = ProxyConfig(block.take("Config").fields, of: .upstream, at: block.path + "Config.")
        upstream.config = config.values
        upstream.bind = try self.takeBind(&block, of: upstream.service)
        if let why = Self.whyUnreachable(&block, upstream) {
            return self.unusableUpstreams.append(.unusable(upstream: upstream.service, why))
        }
        if !upstream.port.isEmpty, config.values["protocol"].map({ $0 != .string("tcp") }) == true {
            self.problems.append("\(block.path)Config.protocol has no effect: a DestinationPort gets plain connections")
        }
        self.takeMeshGateway(&block)
        self.problems += config.withoutEffect + block.unread
        self.upstreams.append(upstream)
    }

    /// Such an upstream must not lead to the service that has the same name here.
    private static func whyUnreachable(_ block: inout Block, _ upstream: Upstream) -> String? {
        if block.take("DestinationType").text == "prepared_query" {
            return "prepared queries are not supported as DestinationType. Use a service-resolver instead"
        }
        if block.take("DestinationPeer").text?.isEmpty == false {
            return "it has a DestinationPeer, but clusters can't be peered"
        }
        for name in ["DestinationNamespace", "DestinationPartition"]
        where !["", "default"].contains(block.take(name).text ?? "") {
            return "its \(name) is not \"default\", and there is no other"
        }
        if case .port(_, let port) = upstream.bind, !(1...65_535).contains(port) {
            return "its LocalBindPort must be a port from 1 to 65535"
        }
        return upstream.service.isEmpty ? "it has no DestinationName" : nil
    }

    private mutating func takeBind(_ block: inout Block, of service: String) throws(XdsError) -> ProxySnapshot.Bind {
        if let path = block.take("LocalBindSocketPath").text, !path.isEmpty {
            let text = block.take("LocalBindSocketMode").text ?? ""
            // Envoy refuses a listener with other bits.
            let mode = UInt32(text, radix: 8).flatMap { $0 <= 0o777 ? $0 : nil }
            if mode == nil, !text.isEmpty {
                self.problems.append("\(block.path)LocalBindSocketMode has no effect: write it like \"0660\"")
            }
            return .socket(path: path, mode: mode ?? 0)
        }
        let text = block.take("LocalBindAddress").text ?? ""
        guard let address = listeningAddress(text.isEmpty ? "127.0.0.1" : text) else {
            throw .notAProxy("LocalBindAddress of \"\(service)\" must be an IP address, not \"\(text)\"")
        }
        return .port(address: address, port: block.take("LocalBindPort").count ?? 0)
    }
}

/// An object in the `Proxy` block, with Consul's field names. It knows which fields nobody has taken, so none is dropped in
/// silence.
private struct Block {
    /// It ends with a dot.
    let path: String
    private var fields: [String: JSONValue]

    init(_ value: JSONValue, at path: String) { (self.fields, self.path) = (value.fields, path) }

    /// Null if the field is missing. Older versions stored some names as they were written, such as `outbound_listener_port`.
    mutating func take(_ name: String) -> JSONValue {
        let key =
            self.fields[name] != nil
            ? name : self.fields.keys.sorted().first { sameName($0.replacing("_", with: ""), name) }
        return key.flatMap { self.fields.removeValue(forKey: $0) } ?? .null
    }

    mutating func skip(_ name: String, if text: String) {
        let value = self.take(name)
        if value != .string(text) { self.fields[name] = value }
    }

    mutating func object(_ name: String) -> Block { Block(self.take(name), at: "\(self.path)\(name).") }

    mutating func list(_ name: String) throws(XdsError) -> [Block] {
        let (value, path) = (self.take(name), self.path + name)
        guard value.isNull || value.kind == "array" else { throw .notAProxy("\(path) must be a list") }
        return value.elements.enumerated().map { Block($1, at: "\(path)[\($0)].") }
    }

    /// A sentence for each field that says something and was not taken.
    var unread: [String] {
        self.fields.filter { !$0.value.isBlank }.keys.sorted().map {
            "\(self.path)\($0) has no effect: Serai does not use it in this registration"
        }
    }
}
