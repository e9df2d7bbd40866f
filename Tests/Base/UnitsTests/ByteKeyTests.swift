import Testing
import Units

@Suite struct ByteKeyTests {
    @Test func ordersBytewiseAndNotByCharacters() {
        let keys = [ByteKey("b"), ByteKey([0xC3, 0xA9]), ByteKey("a"), ByteKey([0x65, 0xCC, 0x81]), ByteKey("")]
        #expect(
            keys.sorted() == [
                ByteKey(""), ByteKey("a"), ByteKey("b"), ByteKey([0x65, 0xCC, 0x81]), ByteKey([0xC3, 0xA9]),
            ])
    }

    /// Keys are compared eight bytes at a time. The order must be the same as for single bytes, wherever they differ.
    @Test func theOrderIsThatOfTheBytesWhereverTheyDiffer() {
        for length in 0..<20 {
            for place in 0..<max(length, 1) {
                for (low, high) in [(0, 1), (1, 0x80), (0x7F, 0xFF)] as [(UInt8, UInt8)] where length > 0 {
                    var smaller = (0..<length).map { UInt8($0 * 7) }
                    var larger = smaller
                    (smaller[place], larger[place]) = (low, high)
                    // The bytes after the first difference must not matter.
                    for after in smaller.indices.dropFirst(place + 1) { (smaller[after], larger[after]) = (0xFF, 0) }
                    let keys = (ByteKey(smaller), ByteKey(larger))
                    #expect(keys.0 < keys.1 && !(keys.1 < keys.0) && keys.0 != keys.1)
                    #expect(!keys.0.hasPrefix(keys.1) && keys.0.hasPrefix(ByteKey(Array(smaller[..<place]))))
                }
            }
            let key = ByteKey([UInt8](repeating: 9, count: length))
            let longer = ByteKey([UInt8](repeating: 9, count: length + 1))
            #expect(key < longer && !(longer < key) && key == ByteKey(key.bytes) && key != longer)
            #expect(longer.hasPrefix(key) && !key.hasPrefix(longer))
        }
    }

    @Test func composedAndDecomposedFormsAreTwoKeys() {
        #expect(ByteKey("\u{E9}") != ByteKey("e\u{301}"))
    }

    @Test func theEndOfAPrefixIsTheFirstKeyBehindIt() {
        #expect(ByteKey("ab").endOfPrefix == ByteKey("ac"))
        #expect(ByteKey([0x61, 0xFF]).endOfPrefix == ByteKey([0x62]))
        #expect(ByteKey([0xFF, 0xFF]).endOfPrefix == nil)
        #expect(ByteKey("").endOfPrefix == nil)
    }

    @Test func aNodesUUIDHoldsItsIdAndComesBack() {
        let id = NodeID(random: 0x1234_5678_9ABC_DEF0)
        #expect(id.uuid.utf8.count == 36)
        #expect(NodeID(uuid: id.uuid) == id)
        #expect(NodeID(uuid: "00000000-0000-0000-0000-000000000000") == nil)
        #expect(NodeID(uuid: "short") == nil)
    }
}
