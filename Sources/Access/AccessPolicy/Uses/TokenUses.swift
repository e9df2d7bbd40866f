import FoundationEssentials

/// When each token was used for the last time, to the hour. Servers join what they know, in any order and repeatedly.
public struct TokenUses: Sendable, Equatable, Codable {
    /// Hours since 1970, by the accessor of the token.
    public private(set) var hours: [String: UInt64] = [:]
    /// Uses before this time are not known. In seconds since 1970.
    public private(set) var since: UInt64

    /// The largest number of tokens that are recorded. Beyond it, `isFull` is true and says nothing about a token that
    /// is missing.
    private static let limit = 100_000
    public private(set) var isFull = false

    public init(since: UInt64) { self.since = since }

    /// - Parameter time: in seconds since 1970.
    /// - Returns: true if this was news.
    @discardableResult
    public mutating func note(_ accessor: String, at time: UInt64) -> Bool {
        self.note(accessor, hour: time / 3600)
    }

    private mutating func note(_ accessor: String, hour: UInt64) -> Bool {
        if let known = self.hours[accessor] {
            if known >= hour { return false }
        } else if self.hours.count >= Self.limit {
            self.isFull = true
            return false
        }
        self.hours[accessor] = hour
        return true
    }

    /// The tokens that are older than a time and were not used since.
    /// - Parameter time: in seconds since 1970.
    public func unused(among tokens: [AccessToken], since time: UInt64) -> [AccessToken] {
        tokens.filter { token in
            token.id != ReservedID.anonymous && token.createTime / 1_000_000_000 < time
                && (self.hours[token.id].map { ($0 + 1) * 3600 <= time } ?? true)
        }
    }

    public mutating func join(_ other: TokenUses) {
        for (accessor, hour) in other.hours { _ = self.note(accessor, hour: hour) }
        self.since = min(self.since, other.since)
        self.isFull = self.isFull || other.isFull
    }

    /// Forgets deleted tokens.
    public mutating func keep(only isThere: (String) -> Bool) {
        self.hours = self.hours.filter { isThere($0.key) }
        self.isFull = self.hours.count >= Self.limit
    }
}

/// What a node has recorded: an agent for its server, or a server for the others. Later fields must be optional.
public struct AccessUseReport: Sendable, Codable {
    public var uses: [AccessUseRow] = []
    /// How many uses did not fit into the record.
    public var lost: UInt64 = 0
    public var tokens: TokenUses?
    /// The nodes that have reported, with the time of their last report in seconds since 1970.
    public var nodes: [String: UInt64]?

    public init() {}

    /// Nil for bytes that are no report.
    public init?(bytes: [UInt8]) {
        guard let report = try? JSONDecoder().decode(AccessUseReport.self, from: Data(bytes)) else { return nil }
        self = report
    }

    public var bytes: [UInt8] {
        // Texts, numbers and flags can always be encoded.
        [UInt8]((try? JSONEncoder().encode(self)) ?? Data())
    }
}
