import Terminal
import Undo

/// A plan for people.
enum UndoText {
    static let listedMax: Int = 20
    static let selectorHelp: String =
        "Kinds: key, config, intention, policy, role, binding-rule, query. A final / or * chooses a prefix."
    /// Longer records are shown whole, because a comparison of lines takes quadratic time.
    private static let comparedMax: Int = 2000

    /// Each section ends with an empty line. Conflicts are always complete.
    static func of(_ plan: UndoPlan, listsAll: Bool) -> String {
        let changes: [UndoPlan.Change] = plan.Writes.flatMap(\.Changes)
        let most: Int = listsAll ? .max : Self.listedMax
        return self.section("These will come back", changes.filter { $0.Before == nil }, most, self.lines)
            + self.section(
                "These will lose their present content", changes.filter { $0.Before != nil && $0.After != nil }, .max,
                self.lines)
            + self.section("These will be deleted", changes.filter { $0.After == nil }, .max, self.lines)
            + self.section("These have other content now, and keep it", plan.Conflicts, .max, self.lines)
            + self.section("These can't come back", plan.Skipped, most) { [self.line($0)] }
    }

    static func count(_ number: Int) -> String { number == 1 ? "1 record" : "\(number) records" }

    /// In this machine's time zone.
    static func localTime(_ time: String) -> String {
        TimeText.of(time.prefix(19) + "Z", format: "%Y-%m-%d %H:%M:%S", isLocal: true) ?? Output.harmless(time)
    }

    static func advice(_ missing: MissingValues) -> String {
        let file: String = missing.Backup ?? "FILE"
        let source: String =
            missing.Backup == nil ? "A backup from before the writes has them" : "This backup is from before the writes"
        return Output.harmless("Old values until \(self.localTime(missing.Until)) may be missing: \(missing.Reason).")
            + "\n"
            + Output.harmless("\(source): \(Invocation.programName) snapshot restore -only KIND:NAME \(file)")
    }

    static func line(_ omission: UndoPlan.Omission) -> String {
        Output.harmless("\(omission.Kind.rawValue) \(omission.Name): \(omission.Reason)")
    }

    private static func section<Row>(_ title: String, _ rows: [Row], _ most: Int, _ lines: (Row) -> [String]) -> String
    {
        if rows.isEmpty { return "" }
        var all: [String] = rows.prefix(most).flatMap(lines)
        if rows.count > most { all.append("and \(rows.count - most) more, which -dry-run lists") }
        return "\(title):\n" + all.map { "  \($0)\n" }.joined() + "\n"
    }

    private static func lines(_ change: UndoPlan.Change) -> [String] {
        let name: String = Output.harmless("\(change.Kind.rawValue) \(change.Name)")
        if change.Kind == .key {
            let sizes: [String] = [change.Before, change.After].compactMap { $0 }
            let head: String =
                name + (sizes.count == 2 ? " (now \(sizes[0]); then \(sizes[1]))" : " (\(sizes.joined()))")
            return [head] + self.difference(change.ValueBefore, change.ValueAfter).map { "  " + Output.harmless($0) }
        }
        let head: String = name + (change.Effect.map { " (\($0))" } ?? "")
        return [head] + self.difference(change.Before, change.After).map { "  " + Output.harmless($0) }
    }

    /// All lines, with a mark at those that go or come.
    static func difference(_ before: String?, _ after: String?) -> [String] {
        func split(_ text: String?) -> [Substring] {
            text?.split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" } ?? []
        }
        let (old, new): ([Substring], [Substring]) = (split(before), split(after))
        if old.count + new.count > Self.comparedMax { return old.map { "- \($0)" } + new.map { "+ \($0)" } }
        var (removed, inserted): (Set<Int>, Set<Int>) = ([], [])
        for step in new.difference(from: old) {
            switch step {
            case .remove(let offset, _, _): removed.insert(offset)
            case .insert(let offset, _, _): inserted.insert(offset)
            }
        }
        var (lines, left, right): ([String], Int, Int) = ([], 0, 0)
        while left < old.count || right < new.count {
            let (goes, comes): (Bool, Bool) = (removed.contains(left), inserted.contains(right))
            lines.append(goes ? "- \(old[left])" : comes ? "+ \(new[right])" : "  \(old[left])")
            if goes || !comes { left += 1 }
            if !goes { right += 1 }
        }
        return lines
    }
}
