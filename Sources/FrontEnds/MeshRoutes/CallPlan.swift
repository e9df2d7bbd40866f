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
    /// The services that the change adds to the intentions or removes from them, in lower case.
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

    /// An intention without an `Action` is deleted.
    private mutating func change(_ value: HCLValue, _ request: APIRequest) throws(APIError) {
        func text(_ field: String) -> String? { if case .text(let text)? = value[field]?.content { text } else { nil } }
        let written: String? = text("Action")
        let action: Intention.Action? = written.flatMap(Intention.Action.init)
        guard let source = text("Source").map({ IntentionSource($0) }),
            let destination = text("Destination"), (written == nil) == (action == nil)
        else {
            throw APIError(400, "an intention needs a Source and a Destination. Its Action is allow, deny, or left out")
        }
        try request.require(.read(.intention, destination))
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

    private func entry(_ name: String, isAfter: Bool) -> ConfigEntry? {
        if isAfter, let changed = self.changes[ConfigEntry.documentName(name)] { return changed }
        return self.registry.configEntry(.serviceIntentions, name).value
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

    /// - Parameter everyone: the entry for `*`, before and after.
    private func compare(_ destination: String, fromPeer peer: String?, _ everyone: [ConfigEntry?]) -> Comparison {
        let rules: [DestinationRules] = zip([false, true], everyone).map { isAfter, everyone in
            DestinationRules(
                toward: destination, fromPeer: peer,
                in: [self.entry(destination, isAfter: isAfter), everyone].compactMap { $0 },
                fallback: self.fallback)
        }
        return Comparison(rules[0], rules[1])
    }

    private var everyone: [ConfigEntry?] { [false, true].map { self.entry(Intention.anyone, isAfter: $0) } }

    /// See `CallList.Restricted`.
    var restricted: [String] {
        let everyone: [ConfigEntry?] = self.everyone
        return self.destinations.sorted().filter { name in
            let peers: [String?] = self.entry(name, isAfter: false)?.allIntentions.map(\.peer) ?? []
            return Set(peers + [nil]).contains { !self.compare(name, fromPeer: $0, everyone).marks.then.latest.isEmpty }
        }
    }

    /// The rows whose calls the change would treat otherwise.
    func changed(_ rows: [CallRow]) -> [CallRow] {
        let everyone: [ConfigEntry?] = self.everyone
        var known: [[String?]: Comparison] = [:]
        return rows.compactMap { row in
            let key: [String?] = [row.Destination, row.SourcePeer]
            let found: Comparison = known[key] ?? self.compare(row.Destination, fromPeer: row.SourcePeer, everyone)
            known[key] = found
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
