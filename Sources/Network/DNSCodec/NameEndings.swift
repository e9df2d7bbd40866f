/// Finds the endings of names that a message already contains. An answer with a hundred instances has some four hundred of
/// them, and looking for them was most of the work of writing it. So this is a plain hash table without copies of the names.
struct NameEndings {
    /// The upper half of a slot is the ending's hash, the lower half its position in the message. No name begins at
    /// position 0, so 0 means that the slot is free.
    private var slots: [UInt64] = []
    private var count = 0

    /// After this many slots an ending counts as new. So names that were chosen to have equal hashes make a message
    /// longer, not slower.
    private static let triesMax = 16
    /// A pointer has fourteen bits.
    private static let positionsMax = 0x4000

    /// - Parameter start: the position of a label's length byte.
    static func hash(_ wire: [UInt8], from start: Int) -> UInt32 {
        var hash: UInt32 = 0x811C_9DC5
        wire.withUnsafeBufferPointer { wire in
            for position in start..<wire.count {
                hash = (hash ^ UInt32(DNSName.fold(wire[position]))) &* 0x0100_0193
            }
        }
        // The low bits choose the slot, and the multiplications don't carry the high ones into them.
        return hash ^ hash >> 15
    }

    /// Returns the position of an equal ending in `message`. Upper and lower case are the same.
    func find(_ wire: [UInt8], from start: Int, _ hash: UInt32, in message: [UInt8]) -> Int? {
        if self.slots.isEmpty { return nil }
        var place = Int(hash) & (self.slots.count - 1)
        for _ in 0..<Self.triesMax {
            let slot = self.slots[place]
            if slot == 0 { return nil }
            let position = Int(slot & 0xFFFF)
            let isEqual =
                slot >> 32 == hash
                && wire.withUnsafeBufferPointer { wire in
                    message.withUnsafeBufferPointer { Self.isEqual(wire, from: start, to: position, in: $0) }
                }
            if isEqual { return position }
            place = (place + 1) & (self.slots.count - 1)
        }
        return nil
    }

    mutating func add(_ hash: UInt32, at position: Int) {
        if position >= Self.positionsMax { return }
        if 2 * self.count >= self.slots.count {
            let old = self.slots
            self.slots = Array(repeating: 0, count: max(64, 2 * old.count))
            for slot in old where slot != 0 { self.insert(slot) }
        }
        self.insert(UInt64(hash) << 32 | UInt64(position))
        self.count += 1
    }

    private mutating func insert(_ slot: UInt64) {
        var place = Int(slot >> 32) & (self.slots.count - 1)
        for _ in 0..<Self.triesMax {
            if self.slots[place] == 0 {
                self.slots[place] = slot
                return
            }
            place = (place + 1) & (self.slots.count - 1)
        }
    }

    /// The name in the message may end with a pointer to an earlier one. It may also be incomplete, if it is the one that is
    /// being written.
    private static func isEqual(
        _ wire: UnsafeBufferPointer<UInt8>, from start: Int, to offset: Int, in message: UnsafeBufferPointer<UInt8>
    ) -> Bool {
        var (position, place) = (start, offset)
        while true {
            while place + 1 < message.count, message[place] >= 0xC0 {
                place = Int(message[place] & 0x3F) << 8 | Int(message[place + 1])
            }
            guard place < message.count else { return false }
            if position == wire.count { return message[place] == 0 }
            let next = position + 1 + Int(wire[position])
            guard message[place] == wire[position], place + next - position <= message.count else { return false }
            while position < next {
                let (there, here) = (message[place], wire[position])
                if there != here, DNSName.fold(there) != DNSName.fold(here) { return false }
                (position, place) = (position + 1, place + 1)
            }
        }
    }
}
