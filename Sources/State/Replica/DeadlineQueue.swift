import PersistentMap
import Units

/// Names with a deadline each, earliest deadline first. Setting a name again moves its deadline.
///
/// A leader extends the lease of each node once a second. So a later deadline leaves the name in its slot until that is due.
struct DeadlineQueue: Sendable {
    private struct Slot: Comparable, Hashable, Sendable {
        var deadline: Instant
        var name: ByteKey
        static func < (left: Slot, right: Slot) -> Bool {
            left.deadline == right.deadline ? left.name < right.name : left.deadline < right.deadline
        }
    }

    private var slots = PersistentMap<Slot, Bool>()
    /// The slot is never later than the deadline.
    private var times: [ByteKey: (slot: Instant, deadline: Instant)] = [:]

    func deadline(of name: String) -> Instant? { self.times[ByteKey(name)]?.deadline }

    mutating func set(_ name: String, deadline: Instant) { self.set(ByteKey(name), deadline: deadline) }

    mutating func set(_ key: ByteKey, deadline: Instant) {
        if let place = self.times.index(forKey: key), self.times.values[place].slot <= deadline {
            self.times.values[place].deadline = deadline
        } else {
            self.place(key, at: deadline)
        }
    }

    mutating func remove(_ name: String) { self.place(ByteKey(name), at: nil) }

    /// Removes and returns the earliest name whose deadline has passed.
    mutating func popExpired(at now: Instant) -> String? {
        while let slot = self.slots.first?.key, slot.deadline <= now {
            let deadline: Instant? = self.times[slot.name]?.deadline
            self.place(slot.name, at: deadline == slot.deadline ? nil : deadline)
            if deadline == slot.deadline { return String(decoding: slot.name.bytes, as: UTF8.self) }
        }
        return nil
    }

    mutating func removeAll() { self = DeadlineQueue() }

    private mutating func place(_ key: ByteKey, at deadline: Instant?) {
        if let old = self.times[key] { self.slots[Slot(deadline: old.slot, name: key)] = nil }
        self.times[key] = deadline.map { ($0, $0) }
        if let deadline { self.slots[Slot(deadline: deadline, name: key)] = true }
    }
}
