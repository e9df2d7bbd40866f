/// The outputs that one receiver still has to get. Only the keys are stored, and the text is read when it is sent. So an output
/// that has changed ten times meanwhile is sent once, and a slow or lost receiver does not increase the memory.
///
/// Each answer contains the receiver's life number. If it has changed, the server was restarted or replaced and has no
/// outputs yet.
public struct OutputOutbox<Key: Hashable & Sendable>: Sendable {
    private var due: Set<Key> = []
    /// The life number of the receiver that has got everything except `due`. 0 if there is none yet.
    private var life: UInt64 = 0
    /// The number of rounds since the receiver's last answer.
    private var silence = 0
    /// The number of rounds to skip.
    private var rest = 0

    /// When there is nothing to send, the receiver is still asked at this interval whether its life number is the same.
    private static var roundsBetweenQuestions: Int { 10 }

    public init() {}

    public var isEmpty: Bool { self.due.isEmpty }

    public mutating func add(_ key: Key) { self.due.insert(key) }
    public mutating func add(_ keys: some Sequence<Key>) { self.due.formUnion(keys) }
    public mutating func remove(_ key: Key) { self.due.remove(key) }
    public mutating func keep(where isKept: (Key) -> Bool) { self.due = self.due.filter(isKept) }

    /// Call this once a round, which is about once a second. Returns true when a report is due.
    /// - Parameter hasOutputs: true if there are any outputs that a new receiver would need.
    public mutating func isTime(hasOutputs: @autoclosure () -> Bool) -> Bool {
        if self.rest > 0 {
            self.rest -= 1
            return false
        }
        self.silence += 1
        if !self.due.isEmpty { return true }
        if self.silence < Self.roundsBetweenQuestions { return false }
        self.silence = 0
        return hasOutputs()
    }

    /// Returns everything that is due. If sending fails, the caller must add it again.
    public mutating func take() -> [Key] {
        defer { self.due = [] }
        return Array(self.due)
    }

    /// True when the receiver's life number has changed. Then it needs all outputs.
    public mutating func isNews(to life: UInt64) -> Bool {
        self.silence = 0
        defer { self.life = life }
        return life != self.life
    }

    /// Call this when there was no answer or a refusal.
    /// - Parameter rest: the number of rounds until the next attempt.
    public mutating func failed(_ keys: some Sequence<Key>, rest: Int) {
        self.add(keys)
        self.rest = rest
    }
}
