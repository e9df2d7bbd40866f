import Certificates
import Registry
import Units

/// Ties the id of a client agent to its key, for good. It also has the name that the agent was last admitted under.
///
/// The document has the kind of joins, so that all servers of feature level 5 keep it through a restore. Its body is the hash of
/// the key and then the name. That is no JSON: older servers skip it, and the check of a connection parses nothing.
public struct NodeBinding: Sendable, Equatable {
    public let id: NodeID
    public let name: String
    let key: [UInt8]

    static let prefix: String = Registry.bindingPrefix

    public init(id: NodeID, name: String, key: KeyHash) { (self.id, self.name, self.key) = (id, name, key.bytes) }

    /// Nil for all other documents.
    init?(_ document: Document?) {
        guard let document, document.kind == Join.kind, document.name.hasPrefix(Self.prefix),
            let id = NodeID(uuid: String(document.name.dropFirst(Self.prefix.count)))
        else { return nil }
        self.id = id
        self.name = String(decoding: document.body.dropFirst(KeyHash.byteCount), as: UTF8.self)
        self.key = Array(document.body.prefix(KeyHash.byteCount))
    }

    public var document: Document {
        Document(kind: Join.kind, name: Self.prefix + self.id.uuid, body: self.key + self.name.utf8)
    }
}

extension Ledger {
    var bindings: [NodeBinding] {
        self.registry.documents(Join.kind, withPrefix: NodeBinding.prefix).compactMap { NodeBinding($0) }
    }

    func bindingDocument(of id: NodeID) -> Document? { self.document(Join.self, NodeBinding.prefix + id.uuid) }

    public func isBound(_ id: NodeID) -> Bool { self.bindingDocument(of: id) != nil }

    /// Why a client agent can't use its certificate with this key. Nil if it can.
    public func refusal(of key: KeyHash, for node: NodeIdentity) -> String? {
        guard node.role == .agent, self.registry.binds(node.nodeID, toOtherKeyThan: key.bytes) else { return nil }
        return Self.foreignID(node.nodeID)
    }

    static func foreignID(_ id: NodeID) -> String {
        "the id \(id.uuid) belongs to a node with another key. Move the files node-id and node.pem out of this agent's data "
            + "directory, and start it with a join token. It then joins as a new node, and keeps its services"
    }
}
