import Registry
import Units

/// Allows a removed server to join again with a new id. Its old id stays revoked, so old disks form no quorum with real servers.
///
/// Autopilot and `force-leave` write it before the removal. It is stored among the joins, because a restore keeps those.
public struct ReturnPermit: Sendable {
    public let id: NodeID
    public let name: String
    public let address: String

    public static let countMax: Int = 64
    static let prefix: String = "return/"

    public init(id: NodeID, name: String, address: String) { (self.id, self.name, self.address) = (id, name, address) }

    init?(_ document: Document) {
        guard let id = NodeID(uuid: String(document.name.dropFirst(Self.prefix.count))) else { return nil }
        let words: [Substring] = String(decoding: document.body, as: UTF8.self).split(separator: " ")
        self.init(id: id, name: String(words.first ?? ""), address: words.dropFirst().joined())
    }

    public var document: Document {
        Document(
            kind: Registry.joinKind, name: Self.prefix + self.id.uuid, body: Array("\(self.name) \(self.address)".utf8))
    }
}

extension Ledger {
    /// The newest first.
    public var returnPermits: [ReturnPermit] {
        self.registry.documents(Registry.joinKind, withPrefix: ReturnPermit.prefix)
            .sorted { $0.modifyIndex > $1.modifyIndex }.compactMap { ReturnPermit($0) }
    }

    /// True if the server has a permit, is not shut out, and no other node has taken its name.
    public func mayReturn(_ id: NodeID) -> Bool {
        guard let document = self.document(Join.self, ReturnPermit.prefix + id.uuid),
            let permit = ReturnPermit(document), self.shutOut(id) == nil
        else { return false }
        return self.registry.node(named: permit.name).value == nil
    }
}
