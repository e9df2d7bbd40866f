import Compatibility
import Foundation
import Testing

/// Checks that the pages in `docs/reference` contain the current list. `SERAI_WRITE_DOCS=1` generates them again.
@Suite struct CompatibilityListTests {
    @Test func thePagesForReadersAreMadeFromTheList() throws {
        for (name, text) in try CompatibilityList.read().pages {
            let path = CompatibilityList.documents.appendingPathComponent(name)
            let page = try String(contentsOf: path, encoding: .utf8)
            let start = try #require(page.range(of: "<!-- made from compatibility.tsv: begin -->\n"))
            let end = try #require(page.range(of: "<!-- end -->", range: start.upperBound..<page.endIndex))
            let wanted = page.replacingCharacters(in: start.upperBound..<end.lowerBound, with: text)
            if wanted == page { continue }
            if ProcessInfo.processInfo.environment["SERAI_WRITE_DOCS"] != nil {
                try wanted.write(to: path, atomically: true, encoding: .utf8)
            } else {
                Issue.record(
                    "docs/reference/\(name) is not what compatibility.tsv says; SERAI_WRITE_DOCS=1 writes it anew")
            }
        }
    }

    @Test(
        arguments: [
            "route\tGET /\tsame", "thing\tx\tsame\t", "route\tGET /\tgood\t", "route\tGET /\tsame\twhy",
            "route\tGET /\tdiffers\t", "route\tGET /\tsame\t\nroute\tGET /\tsame\t",
        ])
    func aLineThatSaysTooLittleOrTooMuchIsRefused(_ lines: String) {
        #expect(throws: CompatibilityList.Malformed.self) {
            try CompatibilityList("kind\tname\tstate\tremark\n" + lines)
        }
    }
}
