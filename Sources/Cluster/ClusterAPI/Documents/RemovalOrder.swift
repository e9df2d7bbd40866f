import Certificates
import Registry
import Units

/// Tells an agent to deregister an instance. Servers can't call agents, so the order waits in a document of the node, and the
/// response to each lease says whether there is one.
public struct RemovalOrder: Sendable, Codable, Equatable {
    public enum Outcome: Sendable, Codable, Equatable {
        case removed
        /// The instance is not registered at this agent.
        case unknown
        case refused(reason: String)
    }

    public static let kind: String = "removal"
    public static let mostPerNode: Int = 256

    public var id: String
    /// The sender had the permission for this service, and for no other that may have the id by now.
    public var service: String
    /// Nanoseconds since 1970, by a server's clock. It also tells two orders for one id apart.
    public var time: UInt64
    /// True if the sender waits for the outcome, and then deletes the order.
    public var isAwaited: Bool
    public var outcome: Outcome?
    /// Set for the agent: a registration of these last nanoseconds is newer than the order, and stays.
    public var age: UInt64?

    public init(id: String, service: String, time: UInt64, isAwaited: Bool) {
        (self.id, self.service, self.time, self.isAwaited) = (id, service, time, isAwaited)
    }

    public init?(_ document: Document) {
        guard let order = MeshWire.decode(Self.self, document.body) else { return nil }
        self = order
    }

    public func document(on node: String) -> Document {
        Document(
            kind: Self.kind, name: Self.prefix(node) + self.id.asciiLowercased, owner: .node(node),
            body: MeshWire.encode(self))
    }

    public static func documents(on node: String, in registry: Registry) -> [Document] {
        registry.documents(Self.kind, withPrefix: Self.prefix(node))
    }

    /// The length keeps the node `a` apart from the node `a/b`.
    private static func prefix(_ node: String) -> String { "\(node.utf8.count):\(node.asciiLowercased)/" }
}
