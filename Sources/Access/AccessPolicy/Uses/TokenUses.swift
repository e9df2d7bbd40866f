import FoundationEssentials
import Units

/// When each token was used for the last time, to the hour. Servers join what they know, in any order and repeatedly.
public struct TokenUses: Sendable, Equatable, Codable {
    /// Hours since 1970, by the accessor of the token.
    public private(set) var hours: [String: UInt64] = [:]
    /// Uses before this time are not known. In seconds since 1970.
    public private(set) var since: UInt64

    /// The last time at which a use could not be recorded, in seconds since 1970.
    private var lastLoss: UInt64?
    /// 0.6.0 needs this key. The files of versions up to 0.4.0 tell of a loss only by it.
    private var isFull: Bool = false

    /// The record follows the living tokens. This limit is for reports that name others faster than they are forgotten.
    private static let limit: Int = 2_000_000

    /// No use after this time is missing. In seconds since 1970.
    public var completeSince: UInt64 { max(self.since, self.lastLoss ?? 0) }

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
            self.noteLoss(at: (hour &+ 1) &* 3600)
            return false
        }
        self.hours[accessor] = hour
        return true
    }

    /// A use by an unknown token is missing.
    /// - Parameter time: in seconds since 1970.
    public mutating func noteLoss(at time: UInt64) {
        (self.lastLoss, self.isFull) = (max(self.lastLoss ?? 0, time), true)
    }

    /// The tokens that are older than a time and were not used since.
    /// - Parameter time: in seconds since 1970.
    public func unused(among tokens: [AccessToken], since time: UInt64) -> [AccessToken] {
        tokens.filter { token in
            token.id != ReservedID.anonymous && token.createTime / 1_000_000_000 < time
                && (self.hours[token.id].map { ($0 + 1) * 3600 <= time } ?? true)
        }
    }

    /// - Parameter time: now, in seconds since 1970.
    public mutating func join(_ other: TokenUses, at time: UInt64) {
        for (accessor, hour) in other.hours where accessor.utf8.count <= AccessUse.longestName {
            _ = self.note(accessor, hour: hour)
        }
        self.since = min(self.since, other.since)
        if other.isFull { self.noteLoss(at: min(other.lastLoss ?? time, time)) }
    }

    /// Forgets deleted tokens.
    public mutating func forget(_ accessors: Set<String>) {
        for accessor in accessors { self.hours[accessor] = nil }
        self.hours.releaseSpareRoom()
    }

    /// The record in parts that each fit into a request: 20,000 tokens take 1 MB of the 2 MiB that a body may have.
    public var parts: [TokenUses] {
        var empty: TokenUses = self
        empty.hours = [:]
        var parts: [TokenUses] = [empty]
        for (accessor, hour) in self.hours {
            if parts[parts.count - 1].hours.count == 20_000 { parts.append(empty) }
            parts[parts.count - 1].hours[accessor] = hour
        }
        return parts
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
    /// When a server has begun its record of rights, in seconds since 1970.
    public var began: UInt64?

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
