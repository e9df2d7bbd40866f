import APIModel
import JSON
import Protocol
import Units

/// The IP address that a proxy listens on. "" means all addresses. Nil for host names other than `localhost`: Envoy
/// does not resolve them, and would reject the whole listener.
public func listeningAddress(_ text: String) -> String? {
    if text.isEmpty { return "0.0.0.0" }
    if text.asciiLowercased == "localhost" { return "127.0.0.1" }
    return IPAddress(text) == nil ? nil : text
}

/// The rules for proxies and gateways, with Consul's error texts (see Consul's documentation on service definitions).
/// The agent and the catalog refuse definitions that break them.
public struct MeshRules {
    private let kind: String
    private let hasPort: Bool
    private let hasSocket: Bool
    private let isNative: Bool
    private let hasSidecar: Bool
    private let proxy: ProxyBlock

    public init(_ service: LogService) {
        self.init(
            kind: service.kind, port: service.port, socketPath: service.socketPath,
            proxyJSON: [UInt8](service.proxyJson), connectJSON: [UInt8](service.connectJson))
    }

    init(
        kind: String, port: UInt32, socketPath: String, proxyJSON: [UInt8], connectJSON: [UInt8],
        hasSidecar: Bool = false
    ) {
        self.hasSidecar = hasSidecar
        self.kind = kind
        self.hasPort = port > 0
        self.hasSocket = !socketPath.isEmpty
        self.isNative = (try? JSONValue.parse(connectJSON))?.fields["Native"] == .bool(true)
        self.proxy = ProxyBlock(stored: proxyJSON)
    }

    /// The name of the service behind the proxy. "" if the definition has none.
    var destination: String { self.proxy.destinationServiceName }

    /// Nil if there is no error. Otherwise all errors, listed as Consul does.
    public var problem: String? {
        switch self.kind {
        case "connect-proxy": Self.list(self.proxyFaults)
        case "mesh-gateway", "terminating-gateway", "ingress-gateway": Self.list(self.gatewayFaults)
        default: nil
        }
    }

    static func list(_ faults: [String]) -> String? {
        if faults.isEmpty { return nil }
        let head = faults.count == 1 ? "1 error occurred:" : "\(faults.count) errors occurred:"
        return head + faults.map { "\n\t* \($0)" }.joined() + "\n\n"
    }

    private var proxyFaults: [String] {
        var faults: [String] = []
        if self.proxy.destinationServiceName.allSatisfy(\.isWhitespace) {
            faults.append("Proxy.DestinationServiceName must be non-empty for Connect proxy services")
        }
        if !self.hasPort && !self.hasSocket { faults.append("Port or SocketPath must be set for a Connect proxy") }
        if self.isNative { faults.append("A Proxy cannot also be Connect Native, only typical services") }
        faults += Self.addressFault("Proxy.Config.bind_address", self.proxy.config["bind_address"]?.text ?? "")
        return faults + self.upstreamFaults + self.exposedPathFaults
    }

    /// Errors that would prevent an Envoy from listening.
    private var exposedPathFaults: [String] {
        var faults: [String] = []
        var ports: Set<Int> = []
        for path in self.proxy.expose.paths {
            let (name, port) = (path.path, path.listenerPort)
            if name.isEmpty { faults.append("expose.paths: empty path exposed") }
            if !ports.insert(port).inserted { faults.append("expose.paths: duplicate listener ports exposed") }
            if !(1...65_535).contains(port) { faults.append("expose.paths: invalid listener port: \(port)") }
            let spoken = path.protocol.asciiLowercased
            if !["", "http", "http2"].contains(spoken) {
                faults.append("protocol '\(spoken)' not supported for path: \(name), must be in: [http http2]")
            }
        }
        return faults
    }

    /// With such an address, Envoy would reject all later changes of the listener, including new denials.
    private static func addressFault(_ name: String, _ text: String) -> [String] {
        listeningAddress(text) == nil ? ["\(name) must be an IP address, not \"\(text)\""] : []
    }

    private var upstreamFaults: [String] {
        var faults: [String] = []
        var names: Set<String> = []
        var places: Set<String> = []
        for upstream in self.proxy.upstreams {
            let name = upstream.destinationName
            let port = upstream.localBindPort
            let socket = upstream.localBindSocketPath
            var type = upstream.destinationType
            if type.isEmpty { type = "service" }
            if type != "service" && type != "prepared_query" {
                faults.append("unknown upstream destination type: \"\(type)\"")
            }
            if name.isEmpty {
                faults.append("upstream destination name cannot be empty")
                continue
            }
            if name == "*" { faults.append("upstream destination name cannot be a wildcard") }
            if port == 0 && socket.isEmpty {
                faults.append("upstream local bind port or local socket path must be defined and nonzero")
                continue
            }
            let address = upstream.localBindAddress
            faults += Self.addressFault("LocalBindAddress of the upstream \"\(name)\"", address)
            let place = socket.isEmpty ? "\(address.isEmpty ? "127.0.0.1" : address):\(port)" : socket
            if !places.insert(place).inserted {
                faults.append(
                    "upstreams cannot contain duplicates by local bind address and port or unix path; "
                        + "\"\(place)\" is specified twice")
            }
            let datacenter = upstream.datacenter
            let destination = "type=\"\(type)\", name=\"\(name)\", namespace=\"\", datacenter=\"\(datacenter)\""
            let others = [upstream.destinationPeer, upstream.destinationPort.asciiLowercased]
            if !names.insert(([destination] + others).joined(separator: "\n")).inserted {
                faults.append("upstreams cannot contain duplicates of [\(destination)]")
            }
        }
        return faults
    }

    private var gatewayFaults: [String] {
        var faults: [String] = []
        if !self.hasPort, self.kind != "ingress-gateway" {
            faults.append("Port must be non-zero for a \(self.kind)")
        }
        if self.hasSidecar { faults.append("A \(self.kind) cannot have a sidecar service defined") }
        let unwanted: [(property: PartialKeyPath<ProxyBlock>, isSet: Bool)] = [
            (\ProxyBlock.destinationServiceName, !self.proxy.destinationServiceName.isEmpty),
            (\ProxyBlock.destinationServiceID, !self.proxy.destinationServiceID.isEmpty),
            (\ProxyBlock.localServiceAddress, !self.proxy.localServiceAddress.isEmpty),
            (\ProxyBlock.localServicePort, self.proxy.localServicePort != 0),
            (\ProxyBlock.upstreams, !self.proxy.upstreams.isEmpty),
        ]
        for (property, isSet) in unwanted where isSet {
            faults.append("The Proxy.\(ProxyBlock.name(of: property)) configuration is invalid for a \(self.kind)")
        }
        return faults
    }
}

extension ServiceDefinition {
    /// Nil if the definition follows the rules of the mesh. Otherwise the errors.
    var invalidMesh: String? {
        if let sidecar = self.sidecar.first {
            var faults: [String] = []
            if !sidecar.sidecar.isEmpty { faults.append("A SidecarService cannot have a nested SidecarService") }
            // After `SidecarDefaults` has filled it in, the sidecar has an id. It is then validated on its own.
            if !sidecar.id.isEmpty {
                faults.append("A SidecarService cannot specify an ID as this is managed by the agent")
            }
            if let text = MeshRules.list(faults) { return text }
        }
        return MeshRules(
            kind: self.kind, port: self.port, socketPath: self.socketPath, proxyJSON: self.proxyJSON,
            connectJSON: self.connectJSON, hasSidecar: !self.sidecar.isEmpty
        ).problem ?? ProxyPorts(self).conflict
    }
}
