import Pattern
import Synchronization

/// The steps that are left for one evaluation. They are atomic only because a `WorkMeter` is `Sendable`.
private final class StepBudget: Sendable {
    /// A comparison takes about 20 steps, and a plain pattern four for each byte.
    static let base: Int = 2_000_000
    static let perRow: Int = 5_000

    private let left: Atomic<Int>

    init(rows: Int) { self.left = Atomic(Self.base + rows * Self.perRow) }

    func spend(_ steps: Int) -> Bool { self.left.subtract(steps, ordering: .relaxed).newValue >= 0 }
}

extension FilterSchema {
    /// Evaluates a stored filter, for which no request pays.
    /// - Returns: the elements whose rows it admits.
    /// - Throws: `tooLarge` if it exceeds its budget, which grows with the number of rows.
    public func select<Element>(
        _ elements: [Element], by expression: FilterExpression, row: (Element) -> Row
    ) throws(FilterError) -> [Element] {
        let budget = StepBudget(rows: elements.count)
        let filter: RowFilter<Row> = try self.filter(expression, meter: { budget.spend($0) })
        let admitted: [Element] = elements.filter { filter.admits(row($0)) }
        guard budget.spend(0) else {
            throw .tooLarge(
                "A stored filter may take \(StepBudget.base) steps and \(StepBudget.perRow) more for each row: "
                    + "use a simpler pattern")
        }
        return admitted
    }
}
