import HCL
import MeshPolicy
import TestSupport
import Testing

struct EntryFuzzTests {
    private static let odd = [
        "null", "[]", "{}", "true", "1e300", "0.5", "-1", "9223372036854775807", "[[1]]", "[null]", "[{}]",
        #"{"Name":"a"}"#,
        #""""#, #""*""#, #""-9h""#, #""9999999999h""#, #""\u0000""#, #""7""#,
    ]

    /// Puts an odd value at one place, or drops or repeats a field. Damaged bytes would seldom get past the parser of JSON.
    private func damaged(_ value: HCLValue, _ random: inout SeededGenerator) throws -> HCLValue {
        if case .list(var items) = value.content, !items.isEmpty, random.chance(85) {
            let place = random.below(items.count)
            items[place] = try self.damaged(items[place], &random)
            return HCLValue(.list(items))
        }
        guard var fields = value.fields, !fields.isEmpty, random.chance(90) else {
            let text = #"{"a":\#(random.pick(Self.odd))}"#
            return try #require(try HCLDocument.parse(Array(text.utf8), syntax: .json, file: "odd").fields?.first).value
        }
        let place = random.below(fields.count)
        switch random.below(10) {
        case 0: fields.remove(at: place)
        case 1: fields.append(fields[place])
        default: fields[place].value = try self.damaged(fields[place].value, &random)
        }
        return HCLValue(.object(fields))
    }

    @Test(arguments: ConfigEntry.Kind.allCases)
    func aDamagedEntryIsRefusedOrCanBeStoredAndShown(kind: ConfigEntry.Kind) throws {
        var (maker, random, read) = (RandomFields(kind: kind), SeededGenerator(seed: Mutations.seed), 0)
        let samples = (1...30).map { maker.entry(seed: $0).0 }
        for _ in 0..<scaled(400) * Mutations.factor {
            let text = try self.damaged(random.pick(samples), &random).json
            guard let value = try? HCLDocument.parse(Array(text.utf8), syntax: .json, file: "entry") else { continue }
            guard let entry = try? ConfigEntry(unvalidated: value) else { continue }
            read += 1
            _ = try? ConfigEntry(reading: value)
            let stored = try #require(ConfigEntry(entry.document), "\(value.json)")
            #expect(stored.body == entry.body, "\(value.json)")
            _ = try HCLDocument.parse(stored.shown(), syntax: .json, file: "answer")
        }
        #expect(read > scaled(10))
    }
}
