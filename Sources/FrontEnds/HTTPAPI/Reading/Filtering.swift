import AccessPolicy
import CatalogFilters
import Filter
import Registry
import Units

// The parameter `?filter`. `CatalogFilters` has the fields of the catalog's rows.

extension APIRequest {
    /// Returns the filter in `?filter`, or nil to include all rows. Like Consul, this answers 500 for an expression
    /// that is invalid or does not match the rows.
    /// - Parameter namesOnlyMismatch: true to give the bare reason if the expression does not match the rows.
    public func filter<Row>(_ schema: FilterSchema<Row>, namesOnlyMismatch: Bool = false) throws(APIError) -> RowFilter<
        Row
    >? {
        guard !self.query.isEmpty, let text = self.query.first("filter") else { return nil }
        guard self.query.all("filter").allSatisfy({ $0.isEmpty || $0 == text }) else {
            throw APIError(400, "?filter is given twice: join the expressions with and")
        }
        if text.isEmpty { return nil }
        let filter: RowFilter<Row>
        do throws(FilterError) {
            let expression: FilterExpression = try FilterExpression(ofRequest: text)
            let budget: FilterBudget? = self.received.budget
            budget?.begin(patternSize: expression.patternSize)
            filter = try schema.filter(expression) { budget?.spend($0) ?? true }
        } catch .mismatch(let text) where namesOnlyMismatch {
            throw APIError(500, text)
        } catch {
            // Consul validates the other parameters of a read before the filter. For the agent's own lists it has no
            // other parameters.
            let isRead = self.route?.isLocal != true
            if isRead { _ = try ReadOptions(self.query, HTTPAPISettings()) }
            if case .tooLarge(let text) = error { throw APIError(400, "?filter: \(text)") }
            let refusal = APIError(500, "Failed to create boolean expression evaluator: \(error.text)")
            throw isRead ? refusal.marked : refusal
        }
        if let failure = self.received.budget?.failure { throw failure }
        return filter
    }
}

extension Optional {
    public func admits<Row>(_ row: Row) -> Bool where Wrapped == RowFilter<Row> { self?.admits(row) ?? true }
}

extension Array where Element: Sendable {
    public func filtered(by filter: RowFilter<Element>?) -> [Element] {
        guard let filter else { return self }
        return self.filter { filter.admits($0) }
    }
}

extension Caller {
    /// For an answer with the rows that meet the conditions of a request, such as tags. The header `X-Consul-Results-Filtered-By-ACLs` must
    /// not tell whether hidden rows meet them. So the answer has all hidden rows, for `read` to remove them.
    func narrowed<Row: ProtectedRow>(
        _ answer: @autoclosure () -> Answer<[Row]>, of all: @autoclosure () -> Answer<[Row]>
    ) -> Answer<[Row]> {
        if self.seesCatalog { return answer() }
        let all: Answer<[Row]> = all()
        let hidden: [Row] = all.value.filter { !$0.isVisible(to: self) }
        if hidden.count == all.value.count { return all }
        return answer().map { $0.filter { $0.isVisible(to: self) } + hidden }
    }
}
