import Foundation
import Testing

/// Runs the transcripts of `ProxyCore` in `Scenarios`. Each has a paragraph of text, then events (`> …`), each followed by all
/// its directives. `Stage` lists the events. `SERAI_REWRITE=1` writes the files again, so that a reviewer can judge the differences.
@Suite struct ScenarioTests {
    static let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("Scenarios")
    static let names: [String] = ((try? FileManager.default.contentsOfDirectory(atPath: folder.path)) ?? []).sorted()

    @Test func thereAreScenarios() {
        #expect(Self.names.count >= 15)
    }

    @Test("A scenario goes as its transcript says", arguments: Self.names)
    func scenario(_ name: String) throws {
        let file: URL = Self.folder.appendingPathComponent(name)
        let expected: [String] = try String(contentsOf: file, encoding: .utf8).components(separatedBy: "\n")
        let stage: Stage = try Stage()
        var found: [String] = []
        for line in expected where !line.hasPrefix("  ") {
            found.append(line)
            guard line.hasPrefix("> ") else { continue }
            let words: [String] = line.dropFirst(2).components(separatedBy: " ")
            let isQuiet: Bool = words.first == "quietly"
            let output: [String] = try stage.perform(Array(words.dropFirst(isQuiet ? 1 : 0)))
            if !isQuiet { found += output.map { "  " + $0 } }
        }
        if ProcessInfo.processInfo.environment["SERAI_REWRITE"] == "1" {
            return try found.joined(separator: "\n").write(to: file, atomically: true, encoding: .utf8)
        }
        let same: Int = zip(found, expected).prefix { $0 == $1 }.count
        #expect(found.dropFirst(same).first == expected.dropFirst(same).first, "\(name), line \(same + 1)")
    }
}
