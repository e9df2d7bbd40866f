import APIAnswers
import AccessPolicy
import HCL
import HTTPAPI
import MeshPolicy
import NIOCore
import Registry
import Revocation
import Units

/// A change of intentions that is not written: whole entries, their deletions, and single intentions.
struct CallPlan {
    private let registry: Registry
    private let fallback: Intention.Action
    /// The entries after the change, by the names of their documents. Nil deletes one.
    private var changes: [String: ConfigEntry?] = [:]
    /// The names that may be misspelt, in lower case: each destination, the sources of single intentions, and new sources of entries.
    private(set) var names: Set<String> = []

    private static let changesMax: Int = 10_000

    var destinations: Set<String> { Set(self.changes.keys) }

    init(_ request: APIRequest, in registry: Registry, fallback: Intention.Action) throws(APIError) {
        (self.registry, self.fallback) = (registry, fallback)
        let body: HCLValue
        do throws(HCLError) {
            body = try HCLDocument.parse(Array(request.body.readableBytesView), syntax: .json, file: "the request")
        } catch {
            throw APIError(400, "Request decode failed: \(error)")
        }
        try Self.demandOnly(["Entries", "DeletedEntries", "Intentions"], in: body, of: "a plan")
        func list(_ name: String) throws(APIError) -> [HCLValue] {
            guard let value = body[name] else { return [] }
            guard case .list(let values) = value.content, values.count <= Self.changesMax else {
                throw APIError(400, "\(name) must be a list of at most \(Self.changesMax) values")
            }
            return values
        }
        for value in try list("Entries") {
            let entry: ConfigEntry = try Self.valid { () throws(ConfigEntryError) in try ConfigEntry(reading: value) }
            guard entry.kind == .serviceIntentions else {
                throw APIError(400, "an entry must have the Kind service-intentions, not \(entry.kind.rawValue)")
            }
            try self.set(entry.name, to: entry, request)
        }
        for value in try list("DeletedEntries") {
            guard case .text(let name) = value.content else { throw APIError(400, "DeletedEntries must have names") }
            try self.set(name, to: nil, request)
        }
        for value in try list("Intentions") { try self.change(value, request) }
        if self.changes.isEmpty { throw APIError(400, "a plan needs Entries, DeletedEntries or Intentions") }
        self.names.remove(Intention.anyone)
    }

    /// A field that is left out changes the meaning, so a misspelt one must not be skipped.
    private static func demandOnly(_ known: [String], in value: HCLValue, of what: String) throws(APIError) {
        guard let fields = value.fields else { throw APIError(400, "\(what) must be an object, not \(value.kind)") }
        guard let unknown = fields.first(where: { !known.contains($0.name) }) else { return }
        let names: String = known.joined(separator: ", ")
        throw APIError(400, "\(what) has no field \"\(unknown.name.prefix(128))\", only \(names)")
    }

    /// An intention without an `Action` is deleted.
    private mutating func change(_ value: HCLValue, _ request: APIRequest) throws(APIError) {
        func text(_ field: String) -> String? { if case .text(let text)? = value[field]?.content { text } else { nil } }
        try Self.demandOnly(["Source", "Destination", "Action"], in: value, of: "an intention")
        let action: Intention.Action? = text("Action").flatMap(Intention.Action.init)
        guard let source = text("Source").map({ IntentionSource($0) }),
            let destination = text("Destination"), (value["Action"] == nil) == (action == nil)
        else {
            throw APIError(400, "an intention needs a Source and a Destination. Its Action is allow, deny, or left out")
        }
        try request.require(.read(.intention, destination))
        // The write refuses this, too.
        if self.isUnreadable(destination, isAfter: true) {
            throw APIError(400, "the intentions for \"\(destination)\" were written by a newer version")
        }
        let old: ConfigEntry? = self.entry(destination, isAfter: true)
        var intentions: [Intention] = (old?.allIntentions ?? []).filter {
            $0.peer != source.peer || $0.source.asciiLowercased != source.name.asciiLowercased
        }
        if let action {
            intentions.append(
                .init(source: source.name, destination: destination, rule: .action(action), peer: source.peer))
        }
        let new: ConfigEntry? = try Self.valid { () throws(ConfigEntryError) in
            try ConfigEntry.holding(intentions, toward: destination, replacing: old)
        }
        try self.set(destination, to: new, request)
        if source.peer == nil { self.names.insert(source.name.asciiLowercased) }
    }

    private mutating func set(_ name: String, to entry: ConfigEntry?, _ request: APIRequest) throws(APIError) {
        try request.require(.read(.intention, name))
        let old: [String] = self.entry(name, isAfter: false)?.intentions.map(\.source.asciiLowercased) ?? []
        self.names.formUnion(Set(entry?.intentions.map(\.source.asciiLowercased) ?? []).subtracting(old))
        self.names.insert(name.asciiLowercased)
        self.changes[ConfigEntry.documentName(name)] = .some(entry)
    }

    private static func valid<Value>(_ make: () throws(ConfigEntryError) -> Value) throws(APIError) -> Value {
        do { return try make() } catch { throw APIError(400, error.text) }
    }

    /// Nil also for one that can't be read.
    private func entry(_ name: String, isAfter: Bool) -> ConfigEntry? {
        if isAfter, let changed = self.changes[ConfigEntry.documentName(name)] { return changed }
        return self.registry.configEntry(.serviceIntentions, name).value
    }

    private func isUnreadable(_ name: String, isAfter: Bool) -> Bool {
        let key: String = ConfigEntry.documentName(name)
        if isAfter, self.changes[key] != nil { return false }
        let stored: Document? = self.registry.document(ConfigEntry.Kind.serviceIntentions.rawValue, namedExactly: key)
            .value
        return stored.map { ConfigEntry($0) == nil } ?? false
    }

    /// What the proxies obey: an entry that can't be read denies everyone.
    private func enforced(_ name: String, fromPeer peer: String?, isAfter: Bool) throws(APIError) -> ConfigEntry? {
        guard self.isUnreadable(name, isAfter: isAfter) else { return self.entry(name, isAfter: isAfter) }
        let deny: Intention = .init(source: Intention.anyone, destination: name, rule: .action(.deny), peer: peer)
        return try Self.valid { () throws(ConfigEntryError) in
            try ConfigEntry.holding([deny], toward: name, replacing: nil)
        }
    }

    /// The rules toward one destination, before the change and after it.
    private struct Comparison {
        let now: DestinationRules
        let then: DestinationRules
        let marks: (now: CallerMarks, then: CallerMarks)

        init(_ now: DestinationRules, _ then: DestinationRules) {
            // The same comparison ends the streams of a caller in its destination's proxy.
            let gate: ConnectionGate = .init(now, readsRequests: true, after: nil)
            (self.now, self.then) = (now, then)
            self.marks = (gate.marks, ConnectionGate(then, readsRequests: true, after: gate).marks)
        }
    }

    private func compare(_ destination: String, fromPeer peer: String?) throws(APIError) -> Comparison {
        func rules(isAfter: Bool) throws(APIError) -> DestinationRules {
            let own: ConfigEntry? = try self.enforced(destination, fromPeer: peer, isAfter: isAfter)
            let everyone: ConfigEntry? = try self.enforced(Intention.anyone, fromPeer: peer, isAfter: isAfter)
            return DestinationRules(
                toward: destination, fromPeer: peer, in: [own, everyone].compactMap { $0 }, fallback: self.fallback)
        }
        return Comparison(try rules(isAfter: false), try rules(isAfter: true))
    }

    /// See `CallList.Restricted`.
    func restricted() throws(APIError) -> [String] {
        var found: Set<String> = []
        for name in self.destinations {
            let peers: [String?] = self.entry(name, isAfter: false)?.allIntentions.map(\.peer) ?? []
            for peer in Set(peers + [nil]) where !found.contains(name) {
                if try !self.compare(name, fromPeer: peer).marks.then.latest.isEmpty { found.insert(name) }
            }
        }
        return found.sorted()
    }

    /// The rows whose calls the change would treat otherwise.
    func changed(_ rows: [CallRow]) throws(APIError) -> [CallRow] {
        var known: [[String?]: Comparison] = [:]
        for row in rows where known[[row.Destination, row.SourcePeer]] == nil {
            known[[row.Destination, row.SourcePeer]] = try self.compare(row.Destination, fromPeer: row.SourcePeer)
        }
        return rows.compactMap { row in
            guard let found = known[[row.Destination, row.SourcePeer]] else { return nil }
            let now: DestinationRules.Admission = found.now.admission(of: row.Source)
            let then: DestinationRules.Admission = found.then.admission(of: row.Source)
            if now == then { return nil }
            var changed: CallRow = row
            (changed.Now, changed.Then) = (now.text, then.text)
            changed.Cuts = row.Admitted && found.marks.now[row.Source] != found.marks.then[row.Source]
            return changed
        }
    }
}

extension DestinationRules.Admission {
    fileprivate var text: String {
        switch self {
        case .nothing: "denied"
        case .everything: "allowed"
        case .requests: "some requests"
        }
    }
}
