import Migration
import Registry
import Testing
import Units

struct KeyValuesTests {
    private static let key = Array("k".utf8)

    private func state(_ value: [UInt8], at index: UInt64) throws -> Registry {
        var entry = KVEntry(key: ByteKey(Self.key), value: value)
        (entry.createIndex, entry.modifyIndex) = (1, index)
        return try Registry(rows: [.kv(entry)])
    }

    /// Each sequence of five steps: a write through one of two servers, a direct one, or the end of a session.
    @Test func aKeyIsNamedExactlyIfSomebodyHasWrittenItDirectly() throws {
        for sequence in 0..<1024 {
            let steps = (0..<5).map { sequence >> (2 * $0) & 3 }
            var servers = [KeyValues(), KeyValues()]
            var (value, index): ([UInt8], UInt64) = ([0], 10)
            let old = try self.state(value, at: index)
            for (number, step) in steps.enumerated() {
                let next = [UInt8(number + 1)]
                if step < 2 {
                    servers[step].noteFound(value, of: Self.key, modifiedAt: index)
                    servers[step].notePassed(next, of: Self.key)
                }
                (value, index) = (step == 3 ? value : next, index + 1)
            }
            var all = servers[0]
            all.add(servers[1])
            let named = all.bypassed(from: old, at: 10, to: try self.state(value, at: index))
            #expect(named == (steps.contains(2) ? [ByteKey(Self.key)] : []), "\(steps)")
        }
    }
}
