import AccessPolicy
import ClusterAPI
import HTTPAPI
import Registry
import Undo
import Units

/// The records of a backup that a request has chosen.
struct BackupChoice: Sendable {
    let selectors: [RecordSelector]
    let backup: Registry
    let present: Registry
    let secrets: TokenSecrets
    let caller: Caller
    let planner: UndoPlanner
    let warnings: [String]

    /// - Throws: if a selector chooses nothing, or if the caller may not write a chosen record.
    func plan() throws(APIError) -> UndoPlan {
        var planner: UndoPlanner = self.planner
        for kind in RecordKind.allCases {
            let selectors: [RecordSelector] = self.selectors.filter { $0.kind == kind }
            if selectors.isEmpty { continue }
            if kind == .key {
                try self.addKeys(selectors, to: &planner)
            } else {
                try self.add(kind, selectors, to: &planner)
            }
        }
        var plan: UndoPlan = planner.finish()
        plan.Warnings = self.warnings
        return plan
    }

    private func addKeys(_ selectors: [RecordSelector], to planner: inout UndoPlanner) throws(APIError) {
        // In this order, a selector follows the prefix that covers it.
        let sorted: [RecordSelector] = selectors.sorted {
            $0.name == $1.name ? $0.isPrefix && !$1.isPrefix : $0.name < $1.name
        }
        var last: RecordSelector?
        for selector in sorted {
            let found: Bool =
                selector.isPrefix
                ? self.backup.hasKey(below: selector.name) { _ in true }
                : self.backup.kvEntry(selector.name).value != nil
            guard found else { throw Self.nothing(for: selector) }
            if let last, last.isPrefix ? selector.name.hasPrefix(last.name) : selector.name == last.name { continue }
            last = selector
            let entries: [KVEntry] =
                selector.isPrefix
                ? self.backup.kvEntries(prefix: selector.name).value
                : self.backup.kvEntry(selector.name).value.map { [$0] } ?? []
            for entry in entries {
                try self.require([AccessQuestion(.write, .key, .named(entry.key))])
                planner.bringBack(entry, over: self.present.kvEntry(entry.key).value)
            }
        }
    }

    private func add(
        _ kind: RecordKind, _ selectors: [RecordSelector], to planner: inout UndoPlanner
    ) throws(APIError) {
        var records = StoredRecords(earlier: self.backup, present: self.present, secrets: self.secrets)
        if kind == .policy || kind == .role { records.countLinks() }
        let old: [(document: Document, name: DocumentName)] = StoredRecords.documents(kind, in: self.backup)
            .compactMap { document in DocumentName(document).map { (document, $0) } }
        for selector in selectors where !old.contains(where: { selector.chooses($0.name) }) {
            throw Self.nothing(for: selector)
        }
        for (document, name) in old where selectors.contains(where: { $0.chooses(name) }) {
            let now: Document? = records.now(document)
            try self.require(name.needsToWrite + (now.flatMap { DocumentName($0) }?.needsToWrite ?? []))
            if let record = records.record(document) { planner.bringBack(record, over: now.flatMap(records.record)) }
        }
    }

    private func require(_ needs: [AccessQuestion]) throws(APIError) {
        do throws(AccessRefusal) {
            for need in needs { try self.caller.require(need) }
        } catch {
            throw APIError(error)
        }
    }

    private static func nothing(for selector: RecordSelector) -> APIError {
        let hint: String = selector.isPrefix ? "" : ". End the name with / or * to choose all that begin with it"
        return APIError(400, "the backup has nothing for \(selector.text.printable)\(hint)")
    }
}
