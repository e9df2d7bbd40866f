import MeshPolicy
import Registry
import Testing

extension Shelf {
    static let view = ChainView(datacenter: "dc1", trustDomain: "td")

    /// Gives each service a protocol.
    mutating func speak(_ protocol: String, _ services: String...) throws {
        for service in services {
            try self.write(#"{"Kind":"service-defaults","Name":"\#(service)","Protocol":"\#(`protocol`)"}"#)
        }
    }

    /// `kind` is the end of the kind's name: `router`, `splitter` or `resolver`.
    mutating func write(_ kind: String, _ service: String, _ fields: String) throws {
        try self.write(#"{"Kind":"service-\#(kind)","Name":"\#(service)",\#(fields)}"#)
    }

    func chain(_ service: String, _ view: ChainView = Self.view) throws -> DiscoveryChain {
        try self.registry.discoveryChain(of: service, view).value.get()
    }

    /// The text of the error, or "" if there is a chain.
    func brokenChain(_ service: String) -> String {
        if case .failure(let error) = self.registry.discoveryChain(of: service, Self.view).value {
            error.text
        } else {
            ""
        }
    }

    /// Why an entry is refused because of the other entries, or "" if it is not.
    func conflict(_ kind: String, _ service: String, _ fields: String) throws -> String {
        let entry = try ConfigEntry(#"{"Kind":"service-\#(kind)","Name":"\#(service)",\#(fields)}"#)
        return self.registry.conflict(writing: entry) ?? ""
    }
}

extension DiscoveryChain {
    /// One line for each node, for example `web = 60.0 web.default.dc1, 40.0 api.default.dc1`. The start comes first.
    var lines: [String] {
        let others = self.nodes.keys.filter { $0 != self.start }.map { self.line($0) }.sorted()
        return [self.line(self.start)] + others
    }

    private func line(_ name: NodeName) -> String {
        guard let node = self.nodes[name] else { return "\(Self.text(name)) is missing" }
        let parts: [String] =
            switch node {
            case .router(let routes): routes.map { "\(Self.text($0.match.path)) \(Self.text($0.next))" }
            case .splitter(let splits): splits.map { "\(Double($0.weight) / 100) \(Self.text($0.next))" }
            case .resolver(let resolver): [resolver.target] + resolver.failover.map { "or \($0)" }
            }
        return "\(Self.text(name)) = \(parts.joined(separator: ", "))"
    }

    private static func text(_ name: NodeName) -> String {
        switch name {
        case .router(let service): "router \(service)"
        case .splitter(let service): "splitter \(service)"
        case .resolver(let id): id
        }
    }

    private static func text(_ path: RouteMatch.Path?) -> String {
        switch path {
        case .exact(let text): "=\(text)"
        case .prefix(let text): text
        case .regex(let text): "~\(text)"
        case nil: "*"
        }
    }
}
