import FoundationEssentials
import Registry
import Units

/// What the servers of a cluster know of its scheduled backups: one document, named after the cluster's id. Servers of all
/// versions with documents can store it. Times are nanoseconds since 1970, by the clock of the writer.
public struct BackupRecord: Sendable, Equatable, Codable {
    /// New backups belong to the first. Only backups of these series are ever deleted.
    public var series: [String]
    /// When the first attempt began.
    public var since: UInt64
    public var last: Success?
    /// The last good backup of each other server that has a folder of its own, the newest last.
    public var elsewhere: [Success]?
    /// The newest attempt, unless it has succeeded.
    public var attempt: Attempt?
    /// The attempts that have failed since `last`.
    public var failures = 0
    public var lastFailure: Failure?
    /// The number that attempts since `last` have used. A backup with it may be in the store, but is not verified.
    public var unverified: Int?
    /// The modify index of the document before this one.
    var replaces: UInt64 = 0

    public struct Success: Sendable, Equatable, Codable {
        public var name: String
        public var server: String
        public var place: String
        public var index: UInt64
        /// When the backup was verified, and how old its state was then.
        public var finished: UInt64
        public var took: UInt64
        /// The log's time of the state.
        public var logTime: UInt64
        /// The newest of the cluster's backups in the store, the oldest first.
        public var kept: [StoredBackup] = []
        /// Why old backups are still there.
        public var notDeleted: String?

        public init(
            name: String, server: String, place: String, index: UInt64, finished: UInt64, took: UInt64, logTime: UInt64
        ) {
            self.name = name
            self.server = server
            self.place = place
            self.index = index
            self.finished = finished
            self.took = took
            self.logTime = logTime
        }
    }

    /// The claim of one server. No other one begins a backup while it is renewed.
    public struct Attempt: Sendable, Equatable, Codable {
        public var id: UInt64
        public var server: String
        /// The time of the last renewal, or of the failure.
        public var time: UInt64
        public var hasFailed = false

        public init(id: UInt64, server: String, time: UInt64) {
            self.id = id
            self.server = server
            self.time = time
        }
    }

    public struct Failure: Sendable, Equatable, Codable {
        public var server: String
        public var place: String
        public var time: UInt64
        public var reason: String
    }

    public init(series: String, since: UInt64) {
        self.series = [series]
        self.since = since
    }

    /// Nil for a body that no server would write.
    init?(_ document: Document) {
        guard let record = try? JSONDecoder().decode(Self.self, from: Data(document.body)), !record.series.isEmpty,
            (0..<Int(Int32.max)).contains(record.failures), record.last?.took ?? 0 < 1 << 60
        else { return nil }
        self = record
    }

    func document(ofCluster id: String) -> Document {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Document(kind: Registry.backupsKind, name: id, body: [UInt8]((try? encoder.encode(self)) ?? Data()))
    }

    /// A restore replaces the document with the backup's own, which is out of date. Only its series count: they are the
    /// past of this state now.
    /// - Parameter known: the record before the restore.
    public static func afterRestore(_ restored: BackupRecord?, known: BackupRecord?) -> BackupRecord? {
        guard var record = known else {
            var record = restored
            record?.attempt = nil
            record?.unverified = nil
            return record
        }
        let others = (restored?.series ?? []).filter { !record.series.contains($0) }
        // The backups so far may be those of empty servers. They must not count as backups of the restored state.
        let new = others.isEmpty ? [] : [Self.newSeries()]
        record.series = Array((new + others + record.series).prefix(16))
        return record
    }

    static func newSeries() -> String { String(UInt32.random(in: 0x1000_0000 ... .max), radix: 16) }

    /// After a recovery or a rollback, the store may have later backups than this state knows. They alone have the lost writes. So
    /// another series begins, and the newest of them stays.
    /// - Returns: that backup.
    public mutating func keepLostPast(among stored: [BackupName]) -> BackupName? {
        let known: Int = self.last.flatMap { BackupName($0.name) }?.number ?? 0
        guard let newest = stored.filter({ $0.series == self.series[0] && $0.number != self.unverified }).max(),
            newest.number > known
        else { return nil }
        self.series = Array(([Self.newSeries()] + self.series).prefix(16))
        return newest
    }

    /// Takes a new good backup.
    /// - Parameter found: the names that its store had before it. Nil for S3, which all servers share.
    public mutating func note(_ success: Success, found: Set<String>?, isMember: (_ server: String) -> Bool) {
        let earlier: [Success] = (self.elsewhere ?? []) + [self.last].compactMap { $0 }
        let others: [Success] = earlier.filter {
            $0.server != success.server && isMember($0.server) && found?.contains($0.name) == false
        }
        self.elsewhere = others.isEmpty ? nil : Array(others.suffix(4))
        (self.last, self.attempt, self.unverified) = (success, nil, nil)
        (self.failures, self.lastFailure) = (0, nil)
    }

    // MARK: - Numbers and retention

    /// The number of the next backup: above all that are verified, also if they are in another server's folder.
    public func nextNumber(among stored: [BackupName]) -> Int {
        let numbers = stored.map(\.number).filter { $0 != self.unverified }
        let own = self.last.flatMap { BackupName($0.name) }?.number ?? 0
        return ((numbers + [own]).filter { $0 < 1 << 48 }.max() ?? 0) + 1
    }

    /// The backups to delete now that `new` is verified, the oldest first.
    public func outdated(among stored: [BackupName], by new: BackupName, retain: Int) -> [BackupName] {
        let own = Set(stored.filter { $0.cluster == new.cluster && self.series.contains($0.series) && $0 != new })
        // Failed attempts have left those with the same number.
        let failed = own.filter { $0.number == new.number }
        let older = own.filter { $0.number < new.number }.sorted()
        // Earlier series stay until this one has enough backups of its own.
        let isFull = retain > 0 && older.count { $0.series == new.series } >= retain - 1
        // The newest backup of an earlier series may have writes that this state lacks.
        let newest = Dictionary(own.filter { $0.series != new.series }.map { ($0.series, $0) }, uniquingKeysWith: max)
        let isCopy: Bool = Self.hasActiveSeries(among: own, beside: new)
        let surplus = older.filter { $0.series == new.series || !isCopy && newest[$0.series] != $0 }.dropLast(
            max(0, retain - 1))
        return (isFull ? surplus : []) + failed.filter { $0.series == new.series }.sorted()
    }

    /// True if the cluster of an earlier series may still run, and so owns all earlier ones. Such a series has a backup among
    /// those of this one, or has missed fewer than three of its own.
    private static func hasActiveSeries(among stored: Set<BackupName>, beside new: BackupName) -> Bool {
        var series: [String: [BackupName]] = Dictionary(grouping: stored.sorted(), by: \.series)
        let first: BackupName = series.removeValue(forKey: new.series)?.first ?? new
        // A series that has just begun has the interval of the one before it.
        let interval: Int = series.values.flatMap { zip($0.dropFirst(), $0).map { $0.time - $1.time } }.max() ?? 0
        return series.values.joined().contains { $0.number >= first.number || new.time - $0.time <= 3 * (interval + 1) }
    }
}
