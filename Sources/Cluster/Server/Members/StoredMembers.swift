import Raft
import Registry
import Units

/// The members at a time when all former servers were revoked. Below `Registry.revokingRemovalsLevel`, a snapshot can fall between
/// a removal and its revocation. After a restart, only this document still names the removed server.
enum StoredMembers {
    private static let name: String = "members"

    /// Empty if the document has come with a backup, or is from before a recovery.
    static func read(in registry: Registry) -> [Member] {
        guard let document = registry.document(IntendedVoters.kind, Self.name).value,
            document.modifyIndex > registry.restoreIndex
        else { return [] }
        return String(decoding: document.body, as: UTF8.self).split(separator: "\n").dropFirst().compactMap {
            line -> Member? in
            let words: [String] = line.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
            guard words.count == 3, let id = UInt64(words[0]) else { return nil }
            return Member(id: NodeID(id), name: words[1], address: words[2])
        }
    }

    /// The first line makes it differ from a restored document with the same members.
    static func document(_ members: [Member], in registry: Registry) -> Document {
        let lines: [String] =
            ["\(registry.restoreIndex)"] + members.map { "\($0.id.rawValue) \($0.name) \($0.address)" }
        return Document(kind: IntendedVoters.kind, name: Self.name, body: Array(lines.joined(separator: "\n").utf8))
    }
}
