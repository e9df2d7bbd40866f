import RestorePreview
import Terminal

/// Tells people what Serai makes of a state of Consul.
public enum ImportText {
    public static let secrets: String =
        "Consul's backups hold tokens and keys in the clear: delete the file, or guard it like a key."

    public static func lines(_ report: ImportReport) -> [String] {
        let counts: [String] = report.taken.filter { $0.count > 0 }.map { taken in
            let singular: Substring = taken.kind.hasSuffix("ies") ? taken.kind.dropLast(3) + "y" : taken.kind.dropLast()
            return "\(taken.count) \(taken.count == 1 ? String(singular) : taken.kind)"
        }
        return self.section("This comes along:", counts.isEmpty ? ["nothing"] : [counts.joined(separator: ", ")])
            + self.section("This is left out:", report.leftOut.map(self.text))
            + self.section("This needs a look:", report.remarks.map(self.text))
    }

    static func section(_ title: String, _ items: [String]) -> [String] {
        items.isEmpty ? [] : ["", title] + items.map { "  - " + Output.harmless($0) }
    }

    static func text(_ note: ImportReport.Note) -> String {
        let shown: [String] = note.names.first.prefix(8).map { Output.harmless($0, atMost: 64) }
        let more: String = note.names.count > shown.count ? " and \(note.names.count - shown.count) more" : ""
        return note.text + (shown.isEmpty ? "" : " (\(shown.joined(separator: ", "))\(more))")
    }
}
