extension Pattern {
    public enum Example: Sendable, Equatable {
        case found(String)
        case impossible
        /// The budget has run out.
        case unknown
    }

    /// A shortest text that matches all of `wanted` and none of `unwanted`, each as a whole.
    ///
    /// It tries printable ASCII, one other letter, and the scalars that the patterns name. The number of states can grow
    /// exponentially, so each step is taken from `budget`.
    public static func example(of wanted: [Pattern], outside unwanted: [Pattern], budget: inout Int) -> Example {
        let programs: [Program] = (wanted + unwanted).map(\.program)
        let alphabet: [Unicode.Scalar] = programs.alphabet(&budget)
        let groups: [[Unicode.Scalar]] = [true, false].map { isWord in
            alphabet.filter { Assertion.wordBoundary.holds(nil, $0) == isWord }
        }
        budget -= programs.reduce(alphabet.count) { $0 + $1.instructions.count }
        var queue: [(state: JointState, text: String)] = [(JointState(positions: programs.map { _ in [0] }), "")]
        var seen: Set<JointState> = []
        var place: Int = 0
        while place < queue.count {
            if budget <= 0 { return .unknown }
            let (state, text): (JointState, String) = queue[place]
            place += 1
            let ends: [Bool] = zip(programs, state.reached(in: programs, next: nil, &budget)).map {
                $1.contains($0.instructions.count - 1)
            }
            if ends.indices.allSatisfy({ ends[$0] == ($0 < wanted.count) }) { return .found(text) }
            for group in groups {
                let open: [[Int]] = state.reached(in: programs, next: group.first, &budget)
                for scalar in group where budget > 0 {
                    var next = JointState(positions: [], before: group.first)
                    for (program, positions) in zip(programs, open) {
                        budget -= 1 + positions.count
                        let taken: [Int] = positions.compactMap { program.takes(scalar, at: $0) ? $0 + 1 : nil }
                        if taken.isEmpty, next.positions.count < wanted.count { break }
                        next.positions.append(taken)
                    }
                    guard next.positions.count == programs.count, seen.insert(next).inserted else { continue }
                    budget -= text.utf8.count
                    queue.append((next, text + String(scalar)))
                }
            }
        }
        return budget > 0 ? .impossible : .unknown
    }
}

/// Where several programs are after the same text.
private struct JointState: Hashable {
    var positions: [[Int]]
    /// Stands for the last scalar. Assertions only ask whether it belongs to a word.
    var before: Unicode.Scalar?

    /// For each program, the instructions that consume a scalar or match, in order.
    func reached(in programs: [Program], next: Unicode.Scalar?, _ budget: inout Int) -> [[Int]] {
        var all: [[Int]] = []
        for (program, start) in zip(programs, self.positions) {
            var open: [Int] = start
            var seen: Set<Int> = []
            var found: [Int] = []
            while let position = open.popLast() {
                guard seen.insert(position).inserted else { continue }
                switch program.instructions[position] {
                case .jump(let target): open.append(target)
                case .split(let first, let second): open += [first, second]
                case .save: open.append(position + 1)
                case .assertion(let assertion): if assertion.holds(self.before, next) { open.append(position + 1) }
                case .scalar, .any, .anyButNewline, .oneOf, .match: found.append(position)
                }
            }
            budget -= 1 + seen.count
            all.append(found.sorted())
        }
        return all
    }
}

extension [Program] {
    /// One scalar of each kind that the programs can tell apart. Beyond ASCII, the first scalar of a range stands for all of it.
    fileprivate func alphabet(_ budget: inout Int) -> [Unicode.Scalar] {
        var literals: Set<UInt32> = []
        for case .scalar(let value) in self.flatMap(\.instructions) where value >= 0x20 { literals.insert(value) }
        let classes: [ScalarClass] = self.flatMap(\.classes)
        var values: Set<UInt32> = literals.union(0x20...0x7E).union([0xE9])
        for set in classes { values.formUnion(set.ranges.prefix(16).map(\.lowerBound).filter { $0 > 0x7F }) }
        budget -= values.count * classes.count
        if budget <= 0 { return [] }
        var kinds: Set<[Bool]> = []
        return values.sorted().compactMap { Unicode.Scalar($0) }.filter { (scalar: Unicode.Scalar) -> Bool in
            if literals.contains(scalar.value) { return true }
            let inClasses: [Bool] = classes.map { $0.contains(scalar) }
            return kinds.insert(inClasses + [Assertion.wordBoundary.holds(nil, scalar)]).inserted
        }
    }
}
