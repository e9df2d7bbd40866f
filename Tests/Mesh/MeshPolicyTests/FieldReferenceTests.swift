import Foundation
import MeshPolicy
import Testing

/// Checks that `docs/reference/config-entries.md` has all fields. `SERAI_WRITE_DOCS=1` generates the page again.
struct FieldReferenceTests {
    private static let mark = "<!-- made from Sources/Mesh/MeshPolicy/Fields -->\n"

    private func type(_ shape: EntryShape) -> String {
        switch shape {
        case .text: "string"
        case .flag: "boolean"
        case .integer: "integer"
        case .decimal: "number"
        case .duration, .signedDuration: "duration"
        case .texts: "list of strings"
        case .integers: "list of integers"
        case .textMap: "map of strings"
        case .anything: "any"
        case .settings: "block with any keys"
        case .object: "block"
        case .list: "list of blocks"
        case .map: "map of blocks"
        }
    }

    private func rows(_ fields: [EntryField], in path: String) -> [String] {
        fields.flatMap { field -> [String] in
            let rules = field.ruleWords.joined(separator: "; ").replacing("|", with: "\\|")
            let row = "| `\(path)\(field.name)` | \(self.type(field.shape)) | \(rules) |"
            guard let inner = field.shape.fields, !rules.contains("not offered") else { return [row] }
            if case .object = field.shape, rules.isEmpty, !inner.isEmpty {
                return self.rows(inner, in: "\(path)\(field.name).")
            }
            return [row] + self.rows(inner, in: "\(path)\(field.name).")
        }
    }

    @Test func thePageIsMadeFromTheFields() throws {
        let path = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent().appendingPathComponent(
                "docs/reference/config-entries.md"
            ).path
        let page = try String(contentsOfFile: path, encoding: .utf8)
        let tables = ConfigEntry.Kind.allCases.sorted { $0.rawValue < $1.rawValue }.map { kind in
            let rows = self.rows(kind.shape.filter { !["Kind", "Name", "Meta"].contains($0.name) }, in: "")
            return
                "\n## \(kind.rawValue)\n\n| field | type | rule |\n| --- | --- | --- |\n\(rows.joined(separator: "\n"))\n"
        }
        let wanted = page[..<(try #require(page.range(of: Self.mark))).upperBound] + tables.joined()
        if ProcessInfo.processInfo.environment["SERAI_WRITE_DOCS"] != nil {
            return try wanted.write(toFile: path, atomically: true, encoding: .utf8)
        }
        let isCurrent = wanted == page
        #expect(
            isCurrent,
            "docs/reference/config-entries.md lacks a change of the fields; SERAI_WRITE_DOCS=1 writes it anew")
    }
}
