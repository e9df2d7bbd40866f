/// One key of Consul's key/value store, with put, get, delete and their check-and-set variants by ModifyIndex.
///
/// Clients do not learn the index of a put. The state can therefore be "an unknown index above `floor`". A read or a
/// successful check-and-set determines the index.
public struct KVRegister: SequentialModel {
    public enum Input: Sendable, Hashable {
        case get
        case put(String)
        case delete
        /// Writes if the ModifyIndex is `index`. 0 means that the key must not exist.
        case cas(index: UInt64, value: String)
        /// Deletes if the ModifyIndex is `index`. Also succeeds when the key does not exist.
        case deleteCAS(index: UInt64)
    }

    public enum Output: Sendable, Hashable {
        /// The result of a write. `index` is the new ModifyIndex, if known.
        case done(Bool, index: UInt64? = nil)
        /// The result of a read. The value is nil for a missing key. `index` 0 means that it was not reported.
        case value(String?, index: UInt64 = 0)
    }

    public struct State: Hashable, Sendable {
        var value: String?
        /// If `isExact`, this is the ModifyIndex; otherwise the ModifyIndex is above it. For a missing key, the next
        /// index is above it.
        var floor: UInt64 = 0
        var isExact = false
        /// Indexes above `floor` that a failed check-and-set has excluded, sorted. Empty when the index is exact.
        var excluded: [UInt64] = []

        func mayHave(_ index: UInt64) -> Bool {
            self.isExact ? self.floor == index : index > self.floor && !self.excluded.contains(index)
        }

        /// Each write uses its own index, even a delete. The next index is therefore above it, too.
        func written(_ value: String?, index: UInt64?) -> State? {
            let least = self.isExact || self.value == nil ? self.floor : self.floor + 1
            guard let index else { return State(value: value, floor: value == nil ? least + 1 : least) }
            return index > least ? State(value: value, floor: index, isExact: value != nil) : nil
        }

        func settled(at index: UInt64) -> State { State(value: self.value, floor: index, isExact: true) }

        func ruledOut(_ index: UInt64) -> State? {
            if self.isExact { return self.floor == index ? nil : self }
            if index <= self.floor || self.excluded.contains(index) { return self }
            var state = self
            state.excluded.append(index)
            state.excluded.sort()
            return state
        }
    }

    public init() {}

    public var initial: State { State() }

    public func step(_ state: State, _ input: Input, _ output: Output?) -> State? {
        switch (input, output) {
        case (.get, .value(let value, let index)):
            guard value == state.value else { return nil }
            if value == nil || index == 0 { return state }
            return state.mayHave(index) ? state.settled(at: index) : nil
        case (.put(let value), .done(true, let index)): return state.written(value, index: index)
        case (.put(let value), nil): return state.written(value, index: nil)
        case (.delete, .done(true, _)), (.delete, nil):
            return state.value == nil ? state : state.written(nil, index: nil)
        case (.cas(let expected, let value), .done(true, let index)):
            return self.matched(state, expected)?.written(value, index: index)
        case (.cas(let expected, let value), nil): return self.matched(state, expected)?.written(value, index: nil)
        case (.cas(let expected, _), .done(false, _)):
            if expected == 0 { return state.value != nil ? state : nil }
            return state.value == nil ? state : state.ruledOut(expected)
        case (.deleteCAS(let expected), .done(true, _)), (.deleteCAS(let expected), nil):
            return state.value == nil ? state : self.matched(state, expected)?.written(nil, index: nil)
        case (.deleteCAS(let expected), .done(false, _)):
            return state.value == nil ? nil : state.ruledOut(expected)
        case (.get, _), (.put, _), (.delete, _), (.cas, .value), (.deleteCAS, .value): return nil
        }
    }

    /// True when both values are equal and `state` allows every index that `other` allows.
    public func covers(_ state: State, _ other: State) -> Bool {
        guard state.value == other.value else { return false }
        if other.isExact && other.value != nil { return state.mayHave(other.floor) }
        guard !state.isExact, state.floor <= other.floor else { return false }
        return state.excluded.allSatisfy { !other.mayHave($0) }
    }

    /// The state with a known index, if a check-and-set that expects `index` can succeed in it; otherwise nil.
    private func matched(_ state: State, _ index: UInt64) -> State? {
        if index == 0 { return state.value == nil ? state : nil }
        return state.value != nil && state.mayHave(index) ? state.settled(at: index) : nil
    }
}
