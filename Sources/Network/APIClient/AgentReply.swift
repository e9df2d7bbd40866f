import FoundationEssentials

/// A complete response of an agent.
public struct AgentReply: Sendable {
    public var status: Int
    /// The first value of each header, by its name in lower case.
    public var headers: [String: String]
    public var body: [UInt8]

    public init(status: Int, headers: [(name: String, value: String)] = [], body: [UInt8]) {
        self.status = status
        self.headers = Dictionary(headers.map { ($0.name.lowercased(), $0.value) }) { first, _ in first }
        self.body = body
    }

    /// `X-Consul-Index`, or 0 without that header.
    public var index: UInt64 { self.headers["x-consul-index"].flatMap { UInt64($0) } ?? 0 }

    /// `X-Consul-ContentHash`, or "" without that header. The agent's own registrations have a hash instead of an index.
    public var hash: String { self.headers["x-consul-contenthash"] ?? "" }

    /// The body without white space at its ends.
    public var text: String { String(decoding: self.body, as: UTF8.self).trimmed }

    /// Nil for the status 200.
    public var refusal: AgentRefusal? { self.status == 200 ? nil : AgentRefusal(status: self.status, text: self.text) }

    /// Throws unless the status is 200.
    /// - Parameters:
    ///   - failing: the beginning of the error's text.
    ///   - mostBytes: how much of the body the error keeps.
    public func demandSuccess(failing: String? = nil, mostBytes: Int = .max) throws(APIClientError) {
        if self.status == 200 { return }
        let text = String(decoding: self.body.prefix(mostBytes), as: UTF8.self).trimmed
        throw .refused(AgentRefusal(status: self.status, text: text), failing: failing)
    }

    public func decoded<Value: Decodable>(_ type: Value.Type) throws(APIClientError) -> Value {
        do {
            return try JSONDecoder().decode(type, from: Data(self.body))
        } catch {
            throw .unreadable(reason: "\(error)")
        }
    }
}

extension StringProtocol {
    /// The text without white space and line ends at its beginning and its end.
    public var trimmed: String {
        var scalars = Substring(self).unicodeScalars.drop { $0.properties.isWhitespace }
        while scalars.last?.properties.isWhitespace == true { scalars.removeLast() }
        return String(scalars)
    }
}
