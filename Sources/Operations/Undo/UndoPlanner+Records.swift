import JSON
import Units

// Each record that is no key has a write of its own. It demands the present modify index.
extension UndoPlanner {
    /// Later entries need the protocol or the subsets of earlier ones. Other kinds follow these.
    private static let firstEntries: [String] = [
        "mesh/", "proxy-defaults/", "service-defaults/", "jwt-provider/", "service-resolver/", "service-splitter/",
        "service-router/", "inline-certificate/", "file-system-certificate/",
    ]

    /// Brings back the version of a backup.
    public mutating func bringBack(_ old: UndoRecord, over present: UndoRecord?) {
        if present?.content == old.content {
            self.plan.Unchanged += 1
        } else if present != nil, !self.overwrites, old.obstacle == nil {
            self.addConflict(present, old)
        } else {
            self.pending.append((old, present))
        }
    }

    /// - Parameter steps: the changes of one record, the oldest first. Nil stands for a record that does not exist.
    public mutating func undo(_ steps: [(before: UndoRecord?, after: UndoRecord?)], over present: UndoRecord?) {
        let whole = Reversal(steps, present: present, overwrites: self.overwrites) { $0?.content == $1?.content }
        var (target, wanted, hasConflict): (UndoRecord?, UndoRecord?, Bool) = (
            whole.target, whole.wanted, whole.hasConflict
        )
        if let parts = IntentionReversal(steps, present: present, overwrites: self.overwrites) {
            (target, wanted, hasConflict) = (parts.target, parts.wanted, parts.hasConflict)
        }
        if hasConflict { self.addConflict(target, wanted) }
        if target?.content != present?.content {
            self.pending.append((target, present))
        } else if !hasConflict {
            self.plan.Unchanged += 1
        }
    }

    private mutating func addConflict(_ kept: UndoRecord?, _ wanted: UndoRecord?) {
        guard let any = wanted ?? kept else { return }
        self.plan.Conflicts.append(
            UndoPlan.Change(Kind: any.kind, Name: any.name, Before: kept?.text, After: wanted?.text))
    }

    mutating func addPending() {
        // Each of these gives up its name.
        let leaving: Set<String> = Set(
            self.pending.compactMap { $0.target?.name == $0.present?.name ? nil : $0.present?.id })
        // The sort is stable.
        for (target, present) in self.pending.map({ (Self.place($0.target, $0.present), $0) })
            .sorted(by: { $0.0 < $1.0 }).map(\.1)
        {
            guard let any = target ?? present else { continue }
            if let obstacle = any.obstacle {
                self.skip(any.kind, any.name, because: obstacle)
            } else if let other = target?.namesake, other != any.id, !leaving.contains(other) {
                self.skip(any.kind, any.name, because: "\(other) has its name now: rename or delete that one")
            } else {
                self.write(any, isDeleted: target == nil, over: present)
            }
        }
        self.pending = []
    }

    /// The order of the writes. A deletion frees a name, so it comes first. But other entries may need an entry until they
    /// have gone back.
    private static func place(_ target: UndoRecord?, _ present: UndoRecord?) -> Int {
        guard let any = target ?? present else { return 0 }
        // The intentions for any destination close before those for single ones change, and open afterwards.
        if any.id == RecordSelector.wildcardEntry {
            let allows: Bool =
                any.body.fields["Sources"]?.elements.contains { $0.fields["Action"]?.text != "deny" } == true
            return allows == (target == nil) ? .min : .max
        }
        let kind: Int = 100 * (1 + (RecordKind.allCases.firstIndex(of: any.kind) ?? 0))
        guard any.kind == .config else { return target == nil ? -kind : kind }
        let rank: Int = Self.firstEntries.firstIndex { any.id.hasPrefix($0) } ?? Self.firstEntries.count
        return target == nil ? kind + 99 - rank : kind + rank
    }

    private mutating func write(_ record: UndoRecord, isDeleted: Bool, over present: UndoRecord?) {
        let change = UndoPlan.Change(
            Kind: record.kind, Name: record.name, Before: present?.text, After: isDeleted ? nil : record.text,
            Effect: isDeleted ? record.effectOfDeletion : present == nil ? record.effectOfReturn : nil)
        let (method, body): (String, [UInt8]) = isDeleted ? ("DELETE", []) : ("PUT", record.body.encoded())
        let index: UInt64 = present?.modifyIndex ?? 0
        if record.kind == .config {
            let name: String = isDeleted ? "/" + PercentEncoding.of(record.name, keeping: "/") : ""
            return self.add(method, "/v1/config\(name)?cas=\(index)", body, [change])
        }
        let route: String = record.kind == .query ? "/v1/query" : "/v1/acl/\(record.kind.rawValue)"
        if present == nil {
            return self.add(record.kind == .query ? "POST" : "PUT", "\(route)?restore", body, [change])
        }
        self.add(method, "\(route)/\(PercentEncoding.of(record.id))?if-index=\(index)", body, [change])
    }
}
