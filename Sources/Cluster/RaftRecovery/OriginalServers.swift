import Raft
import Registry
import Transport
import Units

// What a restore notes of its backup. After one into new servers, the state names the old ones, one in each line: id, address and name.
extension Registry {
    private static let originalName: String = "original"

    private static let unrestoredName: String = "unrestored"

    /// True if the cluster has no other data than those written since its founding: it has restored only its own backups.
    public var isUnrestored: Bool {
        self.restoreIndex == 0 || self.document(Self.foundingKind, namedExactly: Self.unrestoredName).value != nil
    }

    /// Changes a backup's state before it replaces the present one.
    public mutating func noteRestore(over present: Registry, ofCluster cluster: String) {
        var kept: [Document] = self.documents(Self.foundingKind).value.filter { $0.name != Self.unrestoredName }
        if present.isUnrestored, let founding = self.founding(ofCluster: cluster),
            founding == present.founding(ofCluster: cluster)
        {
            kept.append(
                Document(
                    kind: Self.foundingKind, name: Self.unrestoredName, body: [], createIndex: 1, modifyIndex: 1))
        }
        self.replaceDocuments(of: Self.foundingKind, by: kept)
    }

    private var storedOriginal: [Member] {
        guard let stored = self.document(Self.foundingKind, namedExactly: Self.originalName).value else { return [] }
        return String(decoding: stored.body, as: UTF8.self).split(separator: "\n").compactMap { line in
            let words: [String] = line.split(separator: " ").map(String.init)
            guard words.count == 3, let id = UInt64(words[0]) else { return nil }
            return Member(id: NodeID(id), name: words[2], address: words[1])
        }
    }

    /// Changes a backup's state before its restore. The backup may be that of a copy, whose original then counts too.
    public mutating func storeOriginal(_ servers: [Member]) {
        let lines: [String] = (servers + self.storedOriginal).prefix(Generation.formerMax / 2)
            .map { "\($0.id.rawValue) \($0.address) \($0.name)\n" }
        self.load(
            Document(
                kind: Self.foundingKind, name: Self.originalName, body: Array(lines.joined().utf8), createIndex: 1,
                modifyIndex: 1))
    }

    /// The servers that this state is a copy of, without those that were removed or declared lost.
    /// - Parameter generation: that of the log. If 0.6.0 has restored the state, only this names them.
    public func originalServers(besides members: [Member], _ generation: Generation?) -> [Member] {
        let named: [Member] = self.storedOriginal + (generation?.former ?? [])
        if named.isEmpty { return [] }
        var settled: Set<NodeID> = Set((members + (generation?.lost ?? [])).map(\.id))
        return named.filter { !self.isRevoked($0.id) && settled.insert($0.id).inserted }
    }
}
