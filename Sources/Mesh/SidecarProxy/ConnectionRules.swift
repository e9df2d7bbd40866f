/// Who may connect to a service. The agent has derived the decision for each source from the intentions.
public struct ConnectionRules: Sendable, Equatable, Codable {
    /// The decisions by service name, in lower case.
    public var sources: [String: Bool]
    public var others: Bool

    public init(sources: [String: Bool], others: Bool) {
        self.sources = sources
        self.others = others
    }

    func allows(_ source: String) -> Bool { self.sources[source] ?? self.others }

    enum CodingKeys: String, CodingKey {
        case sources = "Sources"
        case others = "Others"
    }
}
