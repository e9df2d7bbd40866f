import APIAnswers
import APIClient
import HCL
import MeshPolicy
import Terminal
import Units

/// Which intentions the recorded calls need.
struct IntentionUse {
    /// By the names of their documents.
    private let entries: [String: ConfigEntry]
    /// The pairs that were admitted and still are, with the intention that decides. That is nil for the default.
    private var needs: [(source: IntentionSource, destination: String, rule: Intention?)] = []

    init(_ entries: [ConfigEntry], _ calls: MeshCalls) {
        let entries: [String: ConfigEntry] = Dictionary(entries.map { ($0.documentName, $0) }) { first, _ in first }
        self.entries = entries
        var rules: [[String?]: DestinationRules] = [:]
        var seen: Set<[String?]> = []
        for row in calls.rows where row.Admitted && seen.insert([row.Destination, row.SourcePeer, row.Source]).inserted
        {
            let own: DestinationRules =
                rules[[row.Destination, row.SourcePeer]]
                ?? DestinationRules(
                    toward: row.Destination, fromPeer: row.SourcePeer,
                    in: [row.Destination, Intention.anyone].compactMap { entries[$0] }, fallback: calls.fallback)
            rules[[row.Destination, row.SourcePeer]] = own
            if own.admission(of: row.Source) == .nothing { continue }
            self.needs.append(
                (.init(name: row.Source, peer: row.SourcePeer), row.Destination, own.intention(from: row.Source)))
        }
    }

    /// The intentions that allow something, and have decided on no call.
    var unused: [Intention] {
        func names(_ one: Intention) -> [String?] {
            [one.destination.asciiLowercased, one.peer, one.source.asciiLowercased]
        }
        let used: Set<[String?]> = Set(self.needs.compactMap(\.rule).map(names))
        return self.entries.sorted { $0.key < $1.key }.flatMap(\.value.allIntentions).filter {
            $0.allows && !used.contains(names($0))
        }
    }

    /// An entry for each destination that was called. No caller gets more than it has now: permissions stay, and so do denies.
    func suggested() throws(ConfigEntryError) -> [ConfigEntry] {
        var found: [ConfigEntry] = []
        for (destination, needs) in Dictionary(grouping: self.needs, by: \.destination).sorted(by: { $0.key < $1.key })
        {
            let old: [Intention] = self.entries[destination]?.allIntentions ?? []
            let allowed: [Intention] = needs.sorted { $0.source.text < $1.source.text }.map { need in
                old.first { $0.peer == need.source.peer && $0.source.asciiLowercased == need.source.name }
                    ?? Intention(
                        source: need.source.name, destination: destination, rule: need.rule?.rule ?? .action(.allow),
                        peer: need.source.peer)
            }
            let entry: ConfigEntry? = try ConfigEntry.holding(
                allowed + old.filter { one in one.rule != .action(.allow) && !allowed.contains(one) },
                toward: destination,
                replacing: self.entries[destination])
            found += entry.map { [$0] } ?? []
        }
        return found
    }
}

extension Intention {
    fileprivate var allows: Bool {
        switch self.rule {
        case .action(let action): action == .allow
        case .permissions(let permissions): permissions.contains { $0.action == .allow }
        }
    }
}

extension IntentionUse {
    /// - Returns: also the calls, for their notes.
    static func read(by client: APIClient, since: String) async throws -> (use: IntentionUse, calls: MeshCalls) {
        let calls: MeshCalls = try await client.meshCalls(since: since)
        let answer: AgentReply = try await client.demand(
            .GET, "/v1/config/service-intentions", failing: "Error reading the intentions")
        // A document must be an object.
        let bytes: [UInt8] = Array(#"{"Entries":"#.utf8) + answer.body + Array("}".utf8)
        var entries: [ConfigEntry] = []
        if case .list(let list)? = try HCLDocument.parse(bytes, syntax: .json, file: "the response")["Entries"]?.content
        {
            entries = try list.map { try ConfigEntry(unvalidated: $0) }
        }
        return (IntentionUse(entries, calls), calls)
    }
}
