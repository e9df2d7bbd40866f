/// Handles backups that were restored while clients were working. Changes between the start of the backup and the end
/// of the restore are intentionally lost, completely or partly.
struct Restores {
    private let spans: [ClosedRange<UInt64>]

    init(_ records: [HistoryRecord]) {
        self.spans = records.compactMap { record in
            guard record.kind == .restore, let returned = record.returned, returned >= record.call else { return nil }
            return record.call...returned
        }
    }

    /// The part of the history for which the guarantees hold. Keys, locks and views that were used during a restore are
    /// omitted. Appends and counts from that time have an unknown outcome.
    func judged(_ records: [HistoryRecord]) -> [HistoryRecord] {
        if self.spans.isEmpty { return records }
        var touched: Set<String> = []
        for record in records where self.overlaps(record) { touched.insert(self.scope(record)) }
        return records.compactMap { record in
            switch record.kind {
            case .append, .count:
                guard self.overlaps(record) else { return record }
                var unknown = record
                unknown.returned = nil
                unknown.ok = nil
                return unknown
            case .survey, .total, .fault, .restore: return record
            default: return touched.contains(self.scope(record)) ? nil : record
            }
        }
    }

    private func scope(_ record: HistoryRecord) -> String {
        record.kind == .staleGet ? "view \(record.view ?? "")" : "key \(record.key)"
    }

    /// An operation with an unknown end may have overlapped the restore.
    private func overlaps(_ record: HistoryRecord) -> Bool {
        self.spans.contains { record.call <= $0.upperBound && (record.returned ?? .max) >= $0.lowerBound }
    }
}
