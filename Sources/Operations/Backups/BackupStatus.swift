import JSON
import Units

/// The scheduled backups of the cluster, as one server knows them. It is the answer of `GET /v1/operator/backups`.
public struct BackupStatus: Sendable, Equatable, Codable {
    /// Nil if this server has no schedule. Others may have one.
    public var schedule: Schedule?
    /// The age of the last good backup; before the first one, that of the schedule. Nil if there is neither, and from the
    /// server's start until it has a state.
    public var ageSeconds: UInt64?
    public var last: Last?
    /// The last backups of other servers that have backups in a folder of their own.
    public var elsewhere: [Last]?
    /// The attempts that have failed since the last good backup.
    public var failures = 0
    public var lastFailure: Failure?

    /// The most backups in `Last.stored`.
    public static let listedMax: Int = 50

    public struct Schedule: Sendable, Equatable, Codable {
        public var store: String
        public var intervalSeconds: UInt64
        public var retain: Int

        private enum CodingKeys: String, CodingKey {
            case store = "Store"
            case intervalSeconds = "IntervalSeconds"
            case retain = "Retain"
        }
    }

    public struct Last: Sendable, Equatable, Codable {
        public var name: String
        public var server: String
        public var store: String
        public var index: UInt64
        /// The newest backups that were in the store then, the oldest first.
        public var stored: [StoredBackup]
        /// Why old backups could not be deleted.
        public var notDeleted: String?

        private enum CodingKeys: String, CodingKey {
            case name = "Name"
            case server = "Server"
            case store = "Store"
            case index = "Index"
            case stored = "Stored"
            case notDeleted = "NotDeleted"
        }
    }

    public struct Failure: Sendable, Equatable, Codable {
        public var server: String
        public var store: String
        public var time: String
        public var reason: String

        private enum CodingKeys: String, CodingKey {
            case server = "Server"
            case store = "Store"
            case time = "Time"
            case reason = "Reason"
        }
    }

    private enum CodingKeys: String, CodingKey {
        case schedule = "Schedule"
        case ageSeconds = "AgeSeconds"
        case last = "Last"
        case elsewhere = "Elsewhere"
        case failures = "Failures"
        case lastFailure = "LastFailure"
    }

    public init() {}

    init(_ schedule: BackupSchedule?, _ record: BackupRecord?, age: Nanoseconds?) {
        self.schedule = schedule.map {
            Schedule(store: "\($0.place)", intervalSeconds: $0.interval.rawValue / 1_000_000_000, retain: $0.retain)
        }
        if schedule != nil || record != nil { self.ageSeconds = age.map { $0.rawValue / 1_000_000_000 } }
        func shown(_ it: BackupRecord.Success) -> Last {
            Last(
                name: it.name, server: it.server, store: it.place, index: it.index, stored: it.kept,
                notDeleted: it.notDeleted)
        }
        (self.last, self.elsewhere) = (record?.last.map(shown), record?.elsewhere?.map(shown))
        self.failures = record?.failures ?? 0
        self.lastFailure = record?.lastFailure.map {
            let time = RFC3339.format(second: Int($0.time / 1_000_000_000))
            return Failure(server: $0.server, store: $0.place, time: time, reason: $0.reason)
        }
    }
}
