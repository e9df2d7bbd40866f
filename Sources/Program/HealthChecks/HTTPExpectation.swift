/// Decides the status of an HTTP check by the response.
public struct HTTPExpectation: Sendable, Equatable {
    private var statuses: [ClosedRange<UInt>] = [200...299]
    private var text: [UInt8] = []

    /// Any status 2xx passes.
    public init() {}

    /// Nil if `statuses` is no list such as `200,300-399`. Empty parameters keep the defaults.
    public init?(statuses: String, text: String) {
        self.text = Array(text.utf8)
        if statuses.isEmpty { return }
        self.statuses = []
        for part in statuses.filter({ $0 != " " }).split(separator: ",", omittingEmptySubsequences: false) {
            let ends: [UInt] = part.split(separator: "-", omittingEmptySubsequences: false).map { UInt($0) ?? 0 }
            guard ends.count <= 2, let low = ends.first, let high = ends.last, 100 <= low, low <= high, high <= 599
            else { return nil }
            self.statuses.append(low...high)
        }
    }

    func status(for code: UInt) -> HealthStatus {
        self.statuses.contains { $0.contains(code) } ? .passing : code == 429 ? .warning : .critical
    }

    var search: Search { Search(text: self.text, isFound: self.text.isEmpty) }

    /// Looks for the text in a body that arrives in pieces.
    struct Search {
        let text: [UInt8]
        var isFound: Bool
        /// The end of the pieces so far. The text may begin there.
        var tail: [UInt8] = []

        mutating func read(_ piece: some Collection<UInt8>) {
            if self.isFound { return }
            let bytes: [UInt8] = self.tail + piece
            self.isFound = bytes.indices.contains { bytes[$0] == self.text[0] && bytes[$0...].starts(with: self.text) }
            self.tail = Array(bytes.suffix(self.text.count - 1))
        }
    }
}
