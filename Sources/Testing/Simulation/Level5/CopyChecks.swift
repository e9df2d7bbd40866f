import Registry
import Replication

/// Judges each committed entry of each datacenter. It counts the primary's histories itself, and takes points only as names.
struct CopyChecks {
    typealias Violation = (id: String, text: String)

    private var states: [CopyPoint: (history: Int, records: [Document])] = [:]
    private var history: Int = 0
    /// The numbers of entries that have changed shared records at the primary, and at the secondaries.
    private(set) var writes: Int = 0
    private(set) var copies: Int = 0

    /// The shared documents without their indexes.
    private static func records(_ state: Registry) -> [Document] {
        state.sharedDocuments.map { Document(kind: $0.kind, name: $0.name, alias: $0.alias, body: $0.body) }
    }

    mutating func beginHistory() { self.history += 1 }

    mutating func primaryChanged(from before: Registry, to after: Registry) -> Violation? {
        if after.restoreIndex != before.restoreIndex { self.beginHistory() }
        let records: [Document] = Self.records(after)
        if records != Self.records(before) { self.writes += 1 }
        guard let point = after.lineage.value?.present,
            let known = self.states.updateValue((self.history, records), forKey: point)
        else { return nil }
        return known == (self.history, records) ? nil : ("I41", "\(point) names two states")
    }

    mutating func secondaryChanged(from before: Registry, to after: Registry) -> Violation? {
        guard let old = CopyPosition(in: before) else { return nil }
        guard let new = CopyPosition(in: after) else { return ("I41", "the position is lost") }
        let records: [Document] = Self.records(after)
        let isChanged: Bool = records != Self.records(before)
        if isChanged { self.copies += 1 }
        // An operator who accepts names a point, too.
        let allowed: Int? = old.point.flatMap { self.states[$0]?.history }
        if new.phase == .held, (allowed ?? self.history) == self.history {
            return ("I42", "the copy is held without a reason")
        }
        guard new.phase == .following else { return isChanged ? ("I40", "records change while \(new.phase)") : nil }
        guard let point = new.point, let source = self.states[point], source.records == records else {
            return ("I41", "the records are not those that the primary had at \(new.point?.description ?? "any point")")
        }
        // Equal records need no consent.
        let isEqual: Bool = old.phase == .following && !isChanged
        if old.phase == .held || !isEqual && (allowed ?? source.history) != source.history {
            return ("I40", "\(point) is of a history that nobody has accepted")
        }
        if !isEqual, point.index < old.point?.index ?? 0 { return ("I41", "the copy goes back to \(point)") }
        let lost: Document? = records.first {
            !$0.alias.isEmpty && after.document($0.kind, $0.alias).value?.name != $0.name
        }
        return lost.map { ("I41", "\($0.kind)/\($0.name) is not found by its alias") }
    }
}
