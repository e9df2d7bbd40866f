import Terminal
import Undo

/// A plan for people.
enum UndoText {
    static let listedMax: Int = 20
    /// Longer records are shown whole, because a comparison of lines takes quadratic time.
    private static let comparedMax: Int = 2000

    /// Each section ends with an empty line. Conflicts are always complete.
    static func of(_ plan: UndoPlan, listsAll: Bool) -> String {
        let changes: [UndoPlan.Change] = plan.Writes.flatMap(\.Changes)
        let most: Int = listsAll ? .max : Self.listedMax
        return self.section("These will come back", changes.filter { $0.Before == nil }, most, self.lines)
            + self.section(
                "These will lose their present content", changes.filter { $0.Before != nil }, .max, self.lines)
            + self.section("These have other content now, and keep it", plan.Conflicts, .max, self.lines)
            + self.section("These can't come back", plan.Skipped, most) { [self.line($0)] }
    }

    static func count(_ number: Int) -> String { number == 1 ? "1 record" : "\(number) records" }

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
            return [name + (change.Before.map { " (now \($0); then \(change.After))" } ?? " (\(change.After))")]
        }
        let head: String = name + (change.Effect.map { " (\($0))" } ?? "")
        return [head] + self.difference(change.Before ?? "", change.After).map { "  " + Output.harmless($0) }
    }

    /// All lines, with a mark at those that go or come.
    private static func difference(_ before: String, _ after: String) -> [String] {
        let (old, new): ([Substring], [Substring]) = (before.split(separator: "\n"), after.split(separator: "\n"))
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
