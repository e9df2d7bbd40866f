import APIModel
import JSON
import Protocol
import Units

/// Where a sidecar listens for its service's calls to one upstream.
public struct UpstreamListener: Sendable, Hashable {
    public enum Place: Sendable, Hashable {
        case port(Int, address: String)
        case socket(String)
    }

    public let place: Place
    /// The id of the sidecar.
    let proxy: String
    /// The names of the calling and the called service.
    let source: String
    let upstream: String
    /// Tells apart the upstreams of one name.
    private let variant: [String]
    /// The address that the sidecar binds for the mesh, or "" for the node's. Nil if it may have a network of its own.
    private let host: String?
    private let sidecarPort: UInt32

    /// Leaves out relative paths.
    private static func all(of id: String, at address: String, port: UInt32, _ proxy: ProxyBlock) -> [UpstreamListener]
    {
        var host: String? = proxy.config["bind_port"] == nil ? address : nil
        if let setting = proxy.config["bind_address"] {
            // Each network has these addresses.
            let bound: String = listeningAddress(setting.text ?? "") ?? ""
            host = bound.isOf(node: "") || ["0.0.0.0", "::"].contains(bound) ? nil : bound
        }
        return proxy.upstreams.compactMap { (upstream: ProxyBlock.Upstream) -> UpstreamListener? in
            let place: Place
            if upstream.localBindSocketPath.isEmpty {
                let local: String = upstream.localBindAddress.isEmpty ? "127.0.0.1" : upstream.localBindAddress
                guard upstream.localBindPort > 0, let bound = listeningAddress(local) else { return nil }
                place = .port(upstream.localBindPort, address: bound)
            } else {
                guard upstream.localBindSocketPath.hasPrefix("/") else { return nil }
                place = .socket(upstream.localBindSocketPath)
            }
            let variant: [String] = [
                upstream.datacenter, upstream.destinationPeer, upstream.destinationPort, "\(upstream.isPreparedQuery)",
            ]
            return UpstreamListener(
                place: place, proxy: id, source: proxy.destinationServiceName, upstream: upstream.destinationName,
                variant: variant, host: host, sidecarPort: port)
        }
    }

    static func all(of definition: ServiceDefinition) -> [UpstreamListener] {
        guard definition.kind == "connect-proxy" else { return [] }
        let proxy = ProxyBlock(stored: definition.proxyJSON)
        return Self.all(of: definition.effectiveID, at: definition.address, port: definition.port, proxy)
    }

    /// False for a port that a listener of this process would not hinder.
    fileprivate func mayBeVisible(on node: String) -> Bool {
        if case .socket = self.place { true } else { self.host?.isOf(node: node) == true }
    }

    /// Equal for listeners that may hinder each other.
    var key: Place {
        switch self.place {
        case .port(let port, _): .port(port, address: "")
        case .socket(let path): .socket(path.split(separator: "/").filter { $0 != "." }.joined(separator: "/"))
        }
    }

    /// Nil unless the registrations show that both sidecars are in one network, and that one would get the other's calls.
    func conflict(with other: UpstreamListener, node: String) -> String? {
        guard self.proxy != other.proxy, self.key == other.key, let own = self.host, let others = other.host,
            self.takesCalls(of: other, isSameFile: { _, _ in true })
        else { return nil }
        let areOfNode: Bool = own.isOf(node: node) && others.isOf(node: node)
        // A pod may get the address of one that is still registered. Sidecars that run side by side have different ports.
        guard areOfNode || own == others && self.sidecarPort != other.sidecarPort else { return nil }
        let what: String =
            switch self.place {
            case .port(let port, _): "port \(port)"
            case .socket(let path): "socket \(path)"
            }
        return
            "the upstream \(self.upstream) of \(self.proxy) can't have the \(what), because the upstream \(other.upstream) of "
            + "\(other.proxy) has it: choose another one. If this sidecar has a container of its own, set bind_address to 0.0.0.0 "
            + "in the Config of its registration"
    }

    fileprivate static func all(of row: LogService, node: String) -> [UpstreamListener] {
        guard row.kind == "connect-proxy" else { return [] }
        return Self.all(of: row.id, at: row.address, port: row.port, ProxyBlock(stored: Array(row.proxyJson)))
            .filter { $0.mayBeVisible(on: node) }
    }

    /// A new instance may be registered before the one that it replaces has stopped.
    fileprivate func takesCalls(of other: UpstreamListener, isSameFile: (String, String) -> Bool) -> Bool {
        if (self.source, self.upstream, self.variant) == (other.source, other.upstream, other.variant) { return false }
        return switch (self.place, other.place) {
        case (.port(let port, let address), .port(let otherPort, let others)):
            port == otherPort && (address == others || [address, others].contains { $0 == "0.0.0.0" || $0 == "::" })
        case (.socket(let path), .socket(let others)): isSameFile(path, others)
        case (.port, .socket), (.socket, .port): false
        }
    }

    fileprivate func isPlace(of row: LogService, node: String, isSameFile: (String, String) -> Bool) -> Bool {
        switch self.place {
        case .port(let port, _): Int(row.port) == port && row.address.isOf(node: node)
        case .socket(let path): !row.socketPath.isEmpty && isSameFile(path, row.socketPath)
        }
    }

    public func refusal(because holder: String) -> String {
        let user: String = "the upstream \(self.upstream) of \(self.proxy)"
        switch self.place {
        case .port(let port, _):
            return "\(user) can't have the port \(port), because \(holder) listens there: choose another one. "
                + "If this sidecar has a network of its own, set bind_address to 0.0.0.0 in its Config"
        case .socket(let path):
            return "\(user) can't have the socket \(path), because \(holder) listens there: choose another one"
        }
    }
}

extension String {
    /// True for the address of a service in the network of this node.
    fileprivate func isOf(node: String) -> Bool {
        ["", node, "localhost", "::1"].contains(self) || self.hasPrefix("127.")
    }
}

extension LocalState {
    /// The listeners of the definition's sidecar, at places where it has none so far.
    /// - Parameter node: the address of this node.
    public func newListeners(of definition: ServiceDefinition, node: String) -> [UpstreamListener] {
        var sidecar: ServiceDefinition = definition
        if let written = definition.sidecar.first, let id = definition.sidecarID {
            guard let filled = try? SidecarDefaults.fill(written, id: id, port: 0, parent: definition) else {
                return []
            }
            sidecar = filled
        }
        guard sidecar.kind == "connect-proxy" else { return [] }
        let old: [UpstreamListener] =
            self.service(sidecar.effectiveID).map { UpstreamListener.all(of: $0, node: node) } ?? []
        let known: Set<UpstreamListener.Place> = Set(old.map(\.place))
        return UpstreamListener.all(of: sidecar).filter { $0.mayBeVisible(on: node) && !known.contains($0.place) }
    }

    /// The sidecar of another service that is registered with the port of the definition's sidecar, both in this node's network.
    public func otherSidecar(atPortOf definition: ServiceDefinition, node: String) -> LogService? {
        var sidecar: ServiceDefinition = definition
        if let written = definition.sidecar.first, let id = definition.sidecarID {
            sidecar = (try? SidecarDefaults.fill(written, id: id, port: written.port, parent: definition)) ?? definition
        }
        func service(of json: [UInt8], at address: String) -> String? {
            let proxy = ProxyBlock(stored: json)
            let isHere: Bool = proxy.config["bind_address"] == nil && proxy.config["bind_port"] == nil
            return isHere && ["", node].contains(address) ? proxy.destinationServiceName : nil
        }
        guard sidecar.kind == "connect-proxy", sidecar.port > 0,
            self.service(sidecar.effectiveID)?.port != sidecar.port,
            let own = service(of: sidecar.proxyJSON, at: sidecar.address)
        else { return nil }
        return self.services.first { (row: LogService) -> Bool in
            row.port == sidecar.port && row.kind == "connect-proxy"
                && ![nil, own].contains(service(of: Array(row.proxyJson), at: row.address))
        }
    }

    /// The id of another registration that names the listener's place. It reads all services.
    public func holder(of listener: UpstreamListener, node: String, isSameFile: (String, String) -> Bool) -> String? {
        self.services.first { (row: LogService) -> Bool in
            guard row.id != listener.proxy else { return false }
            return listener.isPlace(of: row, node: node, isSameFile: isSameFile)
                || UpstreamListener.all(of: row, node: node).contains {
                    listener.takesCalls(of: $0, isSameFile: isSameFile)
                }
        }?.id
    }
}
