import Registry
import Units

/// A counting Bloom filter. It says quickly that nobody watches a key or its prefixes. Every server asks this for every write, and nearly always nobody
/// does. It counts the watches by a cheap hash, so it may mistake a key for a watched one, but never the other way round.
struct WatchFilter {
    private var counts = [Int32](repeating: 0, count: 4096)
    /// The lengths of watched prefixes in ascending order, each with the number of its watches.
    private var lengths: [(length: Int, watches: Int)] = []

    /// FNV-1a, which has the hash of each prefix on its way.
    private struct Hash {
        private var value: UInt32

        init(_ table: Table) { self.value = 0x811C_9DC5 &+ UInt32(table.rawValue) }

        mutating func add(_ bytes: [UInt8], _ range: Range<Int>) {
            for position in range { self.value = (self.value ^ UInt32(bytes[position])) &* 0x0100_0193 }
        }

        var slot: Int { Int((self.value ^ self.value >> 16) & 4095) }
    }

    mutating func add(_ watch: WatchKey) { self.count(watch, by: 1) }
    mutating func remove(_ watch: WatchKey) { self.count(watch, by: -1) }

    private mutating func count(_ watch: WatchKey, by step: Int) {
        let length = watch.key.count
        var hash = Hash(watch.table)
        hash.add(watch.key.bytes, 0..<length)
        self.counts[hash.slot] += Int32(step)
        guard watch.isPrefix else { return }
        let place = self.lengths.firstIndex { $0.length >= length } ?? self.lengths.count
        if place == self.lengths.count || self.lengths[place].length != length {
            self.lengths.insert((length, 0), at: place)
        }
        self.lengths[place].watches += step
        if self.lengths[place].watches == 0 { self.lengths.remove(at: place) }
    }

    /// Calls `prefix` with the length of each prefix of the key that may be watched.
    /// - Returns: true if the key itself may be watched.
    func mayMatch(_ touch: Touch, prefix: (Int) -> Void) -> Bool {
        let bytes = touch.key.bytes
        var (hash, done) = (Hash(touch.table), 0)
        for (length, _) in self.lengths {
            if length > bytes.count { break }
            hash.add(bytes, done..<length)
            done = length
            if self.counts[hash.slot] > 0 { prefix(length) }
        }
        hash.add(bytes, done..<bytes.count)
        return self.counts[hash.slot] > 0
    }
}
