/// The specification of a correct object: its behaviour when operations come one at a time. The checker compares
/// concurrent histories with it.
///
/// An operation with an unknown outcome (`output` is nil after a timeout or a lost connection) either took effect or
/// never happened. `step` describes only the first case. For the second, the checker omits the operation.
public protocol SequentialModel: Sendable {
    associatedtype State: Hashable & Sendable
    associatedtype Input: Sendable & Equatable
    associatedtype Output: Sendable

    var initial: State { get }

    /// The state after `input` has returned `output` in `state`; nil when this is impossible. The result must depend
    /// only on the arguments.
    func step(_ state: State, _ input: Input, _ output: Output?) -> State?

    /// True when every valid continuation of `other` is also valid after `state`. A wrong "false" only costs time; a
    /// wrong "true" hides violations.
    func covers(_ state: State, _ other: State) -> Bool

    /// The same operations, with information that follows from the others: the index that a write must have got, or an
    /// outcome that its client never learned. This speeds up the check and must not change any verdict.
    func inferred(_ operations: [HistoryOperation<Input, Output>]) -> [HistoryOperation<Input, Output>]

    /// In every valid order, operations with a rank must be in ascending order of it; equal ranks may be in any order.
    /// This speeds up the check and must not change any verdict.
    func rank(_ operation: HistoryOperation<Input, Output>) -> UInt64?

    /// True when an operation with this rank can still come after `state`.
    func mayReach(_ rank: UInt64, from state: State) -> Bool
}

extension SequentialModel {
    public func inferred(_ operations: [HistoryOperation<Input, Output>]) -> [HistoryOperation<Input, Output>] {
        operations
    }

    public func rank(_ operation: HistoryOperation<Input, Output>) -> UInt64? { nil }

    public func mayReach(_ rank: UInt64, from state: State) -> Bool { true }

    public func covers(_ state: State, _ other: State) -> Bool { state == other }
}

/// One operation from its client's point of view.
public struct HistoryOperation<Input: Sendable, Output: Sendable>: Sendable {
    public var client: Int
    /// Operations on different keys are independent and are checked separately.
    public var key: String
    /// The time when the request was sent, on a clock that all clients share. Only the order matters.
    public var call: UInt64
    /// The time when the response arrived; nil when the outcome is unknown.
    public var returned: UInt64?
    public var input: Input
    /// Nil exactly when `returned` is nil.
    public var output: Output?
    /// The position that the system reports: for a write its log index, for a read the index of the state that it read.
    /// It is only a hint that speeds up the check. A wrong hint costs time but does not affect the result.
    public var position: UInt64?
    /// At equal positions, reads come after the write.
    public var isRead: Bool

    public init(
        client: Int, key: String, call: UInt64, returned: UInt64?, input: Input, output: Output?,
        position: UInt64? = nil, isRead: Bool = false
    ) {
        self.client = client
        self.key = key
        self.call = call
        self.returned = output == nil ? nil : returned
        self.input = input
        self.output = returned == nil ? nil : output
        self.position = position
        self.isRead = isRead
    }
}

/// The result of the check.
public enum Verdict: Sendable, Equatable {
    case linearizable
    case violation(Violation)
    /// The budget was exceeded before there was a result. This is a failure of the test, not of the system.
    case unknown(key: String)
}

/// Why a history is not linearizable.
public struct Violation: Sendable, Equatable {
    public var key: String
    /// The longest valid order that the search has found, as positions in the checked array.
    public var longestOrder: [Int]
    /// The returned operations that are missing in this order. At least one of them has no valid place.
    public var unplaced: [Int]
}
