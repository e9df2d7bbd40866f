/// Decides whether a history is linearizable (Herlihy and Wing 1990). It uses Wing and Gong's search with Lowe's cache
/// of visited states (completed operations, state). The search is exponential in the worst case, but nearly linear for
/// histories of correct systems.
///
/// It uses no recursion, random numbers or clock. The budget is a number of steps.
public struct LinearizabilityChecker<Model: SequentialModel>: Sendable {
    public typealias Operation = HistoryOperation<Model.Input, Model.Output>

    public var model: Model
    /// The largest number of model steps for one key.
    public var budget: Int

    public init(model: Model, budget: Int = 4_000_000) {
        self.model = model
        self.budget = budget
    }

    /// Checks each key separately, in order of the keys, and returns the first violation. A key whose search exceeded
    /// the budget is reported only if no other key has a violation.
    public func check(_ history: [Operation]) -> Verdict {
        let operations = self.model.inferred(history)
        var order = Array(operations.indices)
        order.sort { left, right in
            let (one, other) = (operations[left], operations[right])
            if one.key != other.key { return one.key.utf8.lexicographicallyPrecedes(other.key.utf8) }
            return left < right
        }
        var outcome = Verdict.linearizable
        var start = 0
        while start < order.count {
            var end = start
            while end < order.count, operations[order[end]].key == operations[order[start]].key { end += 1 }
            switch self.checkOneKey(operations, Array(order[start..<end])) {
            case .linearizable: break
            case .violation(let violation): return .violation(violation)
            case .unknown(let key): if case .linearizable = outcome { outcome = .unknown(key: key) }
            }
            start = end
        }
        return outcome
    }

    private func checkOneKey(_ operations: [Operation], _ members: [Int]) -> Verdict {
        if self.witnessHolds(operations, members) { return .linearizable }
        var search = Search(model: self.model, operations: operations, members: members, budget: self.budget)
        return search.run()
    }

    /// Checks the system's own order, if every completed operation has a position. This needs one pass instead of a
    /// search. Operations with an unknown outcome and no position are treated as not executed.
    func witnessHolds(_ operations: [Operation], _ members: [Int]) -> Bool {
        var order: [Int] = []
        order.reserveCapacity(members.count)
        for member in members {
            if operations[member].position != nil {
                order.append(member)
            } else if operations[member].returned != nil {
                return false
            }
        }
        order.sort { left, right in
            let (one, other) = (operations[left], operations[right])
            if one.position! != other.position! { return one.position! < other.position! }
            if one.isRead != other.isRead { return other.isRead }
            if one.call != other.call { return one.call < other.call }
            return left < right
        }
        var state = self.model.initial
        var latestCall: UInt64 = 0
        for member in order {
            let operation = operations[member]
            // An earlier operation in this order was called only after this one had returned, which contradicts real time.
            if let returned = operation.returned, returned < latestCall { return false }
            latestCall = max(latestCall, operation.call)
            guard let next = self.model.step(state, operation.input, operation.output) else { return false }
            state = next
        }
        return true
    }
}
