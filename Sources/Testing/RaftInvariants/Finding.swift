/// A violated invariant: its name (such as `I4`) and the state that violated it.
public struct Finding: Sendable, Equatable, CustomStringConvertible {
    public var invariant: String
    public var text: String
    /// Virtual nanoseconds since the start.
    public var time: UInt64

    public init(_ invariant: String, _ text: String, time: UInt64) {
        self.invariant = invariant
        self.text = text
        self.time = time
    }

    public var description: String { "\(self.invariant) at \(self.time / 1_000_000) ms: \(self.text)" }
}
