import Units

/// A short number for a user and a right. Equal ones have equal marks, and different ones almost certainly not: with
/// 4096 pairs, two have the same mark with a probability of one in two million million. Then one of them is missing.
public struct AccessUseMark: Sendable {
    public private(set) var value: UInt64

    /// - Parameter seed: random for each process, so that nobody can choose names with equal marks.
    public init(seed: UInt64) { self.value = seed }

    public mutating func mix(_ number: UInt64) {
        let product = (self.value ^ number).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        self.value = product.high ^ product.low
    }

    public mutating func mix(_ bytes: UnsafeRawBufferPointer) {
        // The length tells "a" from "a\0".
        self.mix(UInt64(truncatingIfNeeded: bytes.count))
        if bytes.count < 8 {
            var word: UInt64 = 0
            for byte in bytes { word = word << 8 | UInt64(byte) }
            return self.mix(word)
        }
        // The last word may overlap the one before.
        let last = bytes.count &- 8
        var place = 0
        while place < last {
            self.mix(bytes.loadUnaligned(fromByteOffset: place, as: UInt64.self))
            place &+= 8
        }
        self.mix(bytes.loadUnaligned(fromByteOffset: last, as: UInt64.self))
    }

    public mutating func mix(_ text: String) {
        var text = text
        text.withUTF8 { self.mix(UnsafeRawBufferPointer($0)) }
    }

    public mutating func mix(_ question: AccessQuestion) {
        let kind = UInt64(question.resource.rawValue << 8 | question.action.rawValue << 4)
        switch question.scope {
        case .single: self.mix(kind)
        case .any: self.mix(kind | 1)
        case .all: self.mix(kind | 2)
        case .named(let name):
            self.mix(kind | 3)
            name.bytes.withUnsafeBytes { self.mix($0) }
        case .beneath(let name):
            self.mix(kind | 4)
            name.bytes.withUnsafeBytes { self.mix($0) }
        }
    }
}

/// Counts the uses of rights between two collections. A use that it knows costs one look at one place in memory, and
/// allocates nothing.
public struct AccessUseTable: Sendable {
    private struct Slot {
        /// 0 if the slot is free.
        var mark: UInt64 = 0
        var count: UInt32 = 0
        /// The position in `uses`.
        var position: UInt32 = 0
    }

    /// The number of slots is a power of two, and twice the most that `uses` may have.
    private var slots: [Slot]
    private var uses: [AccessUse] = []
    private let limit: Int
    /// How many uses did not fit since the last collection.
    private var lost: UInt64 = 0

    /// - Parameter limit: how many different uses it counts between two collections. A power of two.
    public init(limit: Int = 4096) {
        self.limit = limit
        self.slots = Array(repeating: Slot(), count: limit * 2)
    }

    /// Counts a known use.
    /// - Returns: false if `add` must be called.
    public mutating func count(_ mark: AccessUseMark) -> Bool {
        var place = Int(truncatingIfNeeded: mark.value) & (self.slots.count - 1)
        while self.slots[place].mark != 0 {
            if self.slots[place].mark == mark.value {
                self.slots[place].count &+= 1
                return true
            }
            place = (place + 1) & (self.slots.count - 1)
        }
        if self.uses.count < self.limit { return false }
        self.lost += 1
        return true
    }

    /// Counts a use for the first time.
    public mutating func add(_ mark: AccessUseMark, _ use: AccessUse) {
        // Another thread may have been faster.
        if mark.value == 0 || self.count(mark) { return }
        self.insert(Slot(mark: mark.value, count: 1, position: UInt32(self.uses.count)))
        self.uses.append(use)
    }

    private mutating func insert(_ slot: Slot) {
        var place = Int(truncatingIfNeeded: slot.mark) & (self.slots.count - 1)
        while self.slots[place].mark != 0 { place = (place + 1) & (self.slots.count - 1) }
        self.slots[place] = slot
    }

    /// What was used since the last call, and how many uses did not fit.
    public mutating func collect() -> (uses: [(use: AccessUse, count: UInt64)], lost: UInt64) {
        var found: [(use: AccessUse, count: UInt64)] = []
        var used: [Slot] = []
        for place in self.slots.indices where self.slots[place].count > 0 {
            found.append((self.uses[Int(self.slots[place].position)], UInt64(self.slots[place].count)))
            used.append(self.slots[place])
            self.slots[place].count = 0
        }
        defer { self.lost = 0 }
        // A nearly full table keeps only what is in use.
        if self.uses.count > self.limit / 2 {
            self.slots = Array(repeating: Slot(), count: self.limit * 2)
            self.uses = []
            if found.count <= self.limit / 2 {
                for (slot, use) in zip(used, found) {
                    self.insert(Slot(mark: slot.mark, position: UInt32(self.uses.count)))
                    self.uses.append(use.use)
                }
            }
        }
        return (found, self.lost)
    }
}
