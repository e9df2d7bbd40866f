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

    /// Leaves out relative paths, and the ports of a sidecar that has a network of its own.
    static func all(of id: String, at address: String, _ proxy: ProxyBlock, node: String) -> [UpstreamListener] {
        let hasOwnNetwork: Bool =
            proxy.config["bind_address"] != nil || proxy.config["bind_port"] != nil || !address.isOf(node: node)
        return proxy.upstreams.compactMap { (upstream: ProxyBlock.Upstream) -> UpstreamListener? in
            let place: Place
            if upstream.localBindSocketPath.isEmpty {
                let host: String = upstream.localBindAddress.isEmpty ? "127.0.0.1" : upstream.localBindAddress
                guard !hasOwnNetwork, upstream.localBindPort > 0, let bound = listeningAddress(host) else { return nil }
                place = .port(upstream.localBindPort, address: bound)
            } else {
                guard upstream.localBindSocketPath.hasPrefix("/") else { return nil }
                place = .socket(upstream.localBindSocketPath)
            }
            return UpstreamListener(
                place: place, proxy: id, source: proxy.destinationServiceName, upstream: upstream.destinationName)
        }
    }

    fileprivate static func all(of row: LogService, node: String) -> [UpstreamListener] {
        guard row.kind == "connect-proxy" else { return [] }
        return Self.all(of: row.id, at: row.address, ProxyBlock(stored: Array(row.proxyJson)), node: node)
    }

    /// A new instance may be registered before the one that it replaces has stopped.
    fileprivate func takesCalls(of other: UpstreamListener, isSameFile: (String, String) -> Bool) -> Bool {
        if (self.source, self.upstream) == (other.source, other.upstream) { return false }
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
                + "If this sidecar has a network of its own, set bind_address in its Config"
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
        let proxy = ProxyBlock(stored: sidecar.proxyJSON)
        return UpstreamListener.all(of: sidecar.effectiveID, at: sidecar.address, proxy, node: node)
            .filter { !known.contains($0.place) }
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
