import Raft
import Registry
import Transport
import Units

// A state that was restored into new servers names those of its backup, one in each line: id, address and name.
extension Registry {
    private static let originalName: String = "original"

    private var storedOriginal: [Member] {
        guard let stored = self.document(Self.acceptance.kind, namedExactly: Self.originalName).value else { return [] }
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
                kind: Self.acceptance.kind, name: Self.originalName, body: Array(lines.joined().utf8), createIndex: 1,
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
