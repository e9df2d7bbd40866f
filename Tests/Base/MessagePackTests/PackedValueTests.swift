import MessagePack
import TestSupport
import Testing

struct PackedValueTests {
    private func read(_ bytes: [UInt8], mostValues: Int = 1000) throws(PackedReader.Failure) -> PackedValue {
        var reader = PackedReader(bytes, mostValues: mostValues)
        return try reader.next()
    }

    private func value(_ random: inout SeededGenerator, depth: Int = 0) -> PackedValue {
        let count = random.pick([0, 1, 15, 16, 31, 32])
        switch random.below(depth < 2 ? 8 : 6) {
        case 0: return .null
        case 1: return .bool(random.chance(50))
        case 2: return .unsigned(random.next() >> UInt64(random.below(64)))
        case 3: return .negative(-1 - Int64(random.next() >> UInt64(1 + random.below(63))))
        case 4: return .float(Double(random.below(1000)) / 7)
        case 5: return .raw(Array(repeating: 0xC1, count: random.chance(1) ? 65_536 : count))
        case 6: return .array((0..<count).map { _ in self.value(&random, depth: depth + 1) })
        default: return .map((0..<count).map { .init(PackedValue("\($0)"), self.value(&random, depth: depth + 1)) })
        }
    }

    @Test func aValueIsReadAsItWasWrittenAndAPartOfItIsCutOff() throws {
        var random = SeededGenerator(seed: 1)
        for _ in 0..<300 {
            let value = self.value(&random)
            let bytes = value.encoded
            #expect(try self.read(bytes, mostValues: 1 << 20) == value)
            let part = Array(bytes.prefix(random.below(bytes.count)))
            #expect(throws: PackedReader.Failure.cutOff) { try self.read(part, mostValues: 1 << 20) }
        }
    }

    @Test func theFormsOfLaterWritersAreRead() throws {
        let forms: [([UInt8], PackedValue)] = [
            ([0xD9, 1, 65], PackedValue("A")), ([0xC4, 1, 65], PackedValue("A")), ([0xCC, 200], .unsigned(200)),
            ([0xD1, 0, 5], .unsigned(5)), ([0xD0, 0x80], .negative(-128)), ([0xFF], .negative(-1)),
            ([0xCA, 0x42, 0x05, 0x33, 0x33], .float(33.3)), ([0x92, 0xD5, 7, 1, 2, 9], .array([.null, .unsigned(9)])),
        ]
        for (bytes, value) in forms { #expect(try self.read(bytes) == value) }
    }

    @Test func hostileLengthsAndDepthsAreRefused() {
        for marker: UInt8 in [0xDB, 0xDD, 0xDF, 0xC6, 0xC9] {
            #expect(throws: PackedReader.Failure.cutOff) { try self.read([marker, 255, 255, 255, 255, 0]) }
        }
        #expect(throws: PackedReader.Failure.malformed("values are nested more than 64 deep")) {
            try self.read(Array(repeating: 0x91, count: 100_000))
        }
        #expect(throws: PackedReader.Failure.malformed("a value has too many parts")) {
            try self.read([0xDC, 255, 255] + Array(repeating: 0, count: 2000))
        }
    }
}
