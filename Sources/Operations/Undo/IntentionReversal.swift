import JSON
import Units

/// The intentions of a destination are one entry, but people write them one by one. So each of them goes back by itself.
struct IntentionReversal {
    /// The sources and the other fields of an entry.
    private typealias Parts = [String: JSONValue]

    let wanted: UndoRecord?
    let target: UndoRecord?
    let hasConflict: Bool

    private static let sourceMark: String = "source "

    /// Nil unless the steps change intentions that can go back one by one.
    init?(_ steps: [Reversal<UndoRecord>.Step], present: UndoRecord?, overwrites: Bool) {
        guard let any = present ?? steps.first?.before ?? steps.first?.after, any.isIntentions else { return nil }
        let all: [(before: Parts, after: Parts)] = steps.map { (Self.parts($0.before), Self.parts($0.after)) }
        let now: Parts = Self.parts(present)
        var changes: [String: [Reversal<JSONValue>.Step]] = [:]
        for (before, after) in all {
            for name in Set(before.keys).union(after.keys) where !Self.areSame(before[name], after[name]) {
                changes[name, default: []].append((before[name], after[name]))
            }
        }
        var (wanted, target): (Parts, Parts) = (now, now)
        for (name, steps) in changes {
            let reversal = Reversal(steps, present: now[name], overwrites: overwrites, areSame: Self.areSame)
            if !Self.areSame(reversal.target, now[name]) { target[name] = reversal.target }
            wanted[name] = reversal.hasConflict ? reversal.wanted : target[name]
        }
        // An intention keeps its id when it gets another source. It must not exist with both.
        let ids: [String] = target.values.compactMap { $0.fields["LegacyID"]?.text }.filter { !$0.isEmpty }
        guard Set(ids).count == ids.count else { return nil }
        self.hasConflict = wanted != target
        // A stored version keeps the spelling of its author.
        func record(_ parts: Parts) -> UndoRecord? {
            if parts == now { return present }
            return parts == all.first?.before ? steps[0].before : Self.record(parts, like: any)
        }
        (self.wanted, self.target) = (record(wanted), record(target))
    }

    /// A program that writes the same intention again changes only its times.
    private static func areSame(_ left: JSONValue?, _ right: JSONValue?) -> Bool {
        let times: [String] = ["LegacyCreateTime", "LegacyUpdateTime"]
        return left?.without(times) == right?.without(times)
    }

    private static func parts(_ record: UndoRecord?) -> Parts {
        var parts: Parts = record.flatMap { try? JSONValue.parse($0.content) }?.fields ?? [:]
        for source in parts["Sources"]?.elements ?? [] {
            let fields: Parts = source.fields
            let names: [String] = ["Peer", "Name"].map { fields[$0]?.text ?? "" }
            parts[Self.sourceMark + names.joined(separator: "\n").asciiLowercased] = source
        }
        for name in ["Kind", "Name", "Sources"] { parts[name] = nil }
        return parts
    }

    /// An entry without sources does not exist.
    private static func record(_ parts: Parts, like other: UndoRecord) -> UndoRecord? {
        let sorted: [JSONValue.Field] = parts.map { JSONValue.Field(name: $0.key, value: $0.value) }
            .sorted { $0.name < $1.name }
        let sources: [JSONValue] = sorted.filter { $0.name.hasPrefix(Self.sourceMark) }.map(\.value)
        if sources.isEmpty { return nil }
        let old: Parts = other.body.fields
        let head: [JSONValue.Field] = ["Kind", "Name"].map { JSONValue.Field(name: $0, value: old[$0] ?? .null) }
        let rest: [JSONValue.Field] = sorted.filter { !$0.name.hasPrefix(Self.sourceMark) }
        var record: UndoRecord = other
        record.body = .object(head + [JSONValue.Field(name: "Sources", value: .array(sources))] + rest)
        record.content = record.body.encoded()
        return record
    }
}
