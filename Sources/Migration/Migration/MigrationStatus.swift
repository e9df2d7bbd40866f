import RestorePreview

// The bodies of `/v1/operator/migration`.

public struct StartRequest: Sendable, Codable {
    public var addresses: [String]
    public var access: ConsulAccess

    public init(addresses: [String], access: ConsulAccess) { (self.addresses, self.access) = (addresses, access) }

    private enum CodingKeys: String, CodingKey {
        case addresses = "Addresses"
        case access = "Access"
    }
}

public struct FinishRequest: Sendable, Equatable, Codable {
    /// Tells this request's outcome from that of an earlier one.
    public var id: UInt32
    /// How long to look for writes that bypass Serai.
    public var watchMilliseconds: UInt32
    /// Consul stays the owner if writes would have to wait longer.
    public var pauseMilliseconds: UInt32
    /// True to finish although some of Consul's records are left out.
    public var leavesOut: Bool

    public init(id: UInt32, watchMilliseconds: UInt32, pauseMilliseconds: UInt32, leavesOut: Bool) {
        (self.id, self.watchMilliseconds) = (id, watchMilliseconds)
        (self.pauseMilliseconds, self.leavesOut) = (pauseMilliseconds, leavesOut)
    }

    private enum CodingKeys: String, CodingKey {
        case id = "ID"
        case watchMilliseconds = "WatchMilliseconds"
        case pauseMilliseconds = "PauseMilliseconds"
        case leavesOut = "LeaveOut"
    }
}

public struct FinishOutcome: Sendable, Equatable, Codable {
    public var id: UInt32
    /// Empty if Serai has taken over.
    public var obstacles: [String] = []
    public var pauseMilliseconds: UInt64 = 0
    public var comparisons: [Comparison] = []
    /// The age of the copy that became the owner. Nil unless Consul was lost.
    public var copyAgeMilliseconds: UInt64?
    /// The servers of Serai whose settings a finish without Consul could not check. Nil if there are none.
    public var uncheckedServers: [String]?
    /// Nil unless this datacenter is a secondary.
    public var primary: String?

    private enum CodingKeys: String, CodingKey {
        case copyAgeMilliseconds = "CopyAgeMilliseconds"
        case primary = "PrimaryDatacenter"
        case uncheckedServers = "UncheckedServers"
        case id = "ID"
        case obstacles = "Obstacles"
        case pauseMilliseconds = "PauseMilliseconds"
        case comparisons = "Comparisons"
    }
}

/// The rows of one kind on both sides.
public struct Comparison: Sendable, Equatable, Codable {
    public var kind: String
    public var consulRows: Int
    public var seraiRows: Int
    /// The SHA-256 of the rows in the order of their names.
    public var consulHash: String
    public var seraiHash: String
    /// The first three names.
    public var differing: [String]

    public var isEqual: Bool { self.consulHash == self.seraiHash }

    private enum CodingKeys: String, CodingKey {
        case kind = "Kind"
        case consulRows = "ConsulRows"
        case seraiRows = "SeraiRows"
        case consulHash = "ConsulHash"
        case seraiHash = "SeraiHash"
        case differing = "Differing"
    }
}

public struct MigrationStatus: Sendable, Codable {
    public struct Machine: Sendable, Codable {
        public var name: String
        public var address: String
        /// `consul` or `serai`.
        public var agent: String
        public var isServer: Bool
        public var isAlive: Bool

        private enum CodingKeys: String, CodingKey {
            case name = "Name"
            case address = "Address"
            case agent = "Agent"
            case isServer = "Server"
            case isAlive = "Alive"
        }
    }

    /// Nil without a migration.
    public var phase: MigrationPhase?
    public var addresses: [String] = []
    /// The primary of a federated Consul, until all datacenters have finished.
    public var primary: String?
    public var machines: [Machine] = []
    /// How long ago the catalog and the other records were known to be Consul's. Nil if that is unknown.
    public var catalogAgeMilliseconds: UInt64?
    public var recordsAgeMilliseconds: UInt64?
    public var comparisons: [Comparison] = []
    public var report: ImportReport?
    /// The leader's present work, if it takes long.
    public var activity: String = ""
    public var troubles: [String] = []
    public var finish: FinishRequest?
    public var outcome: FinishOutcome?

    private enum CodingKeys: String, CodingKey {
        case phase = "Phase"
        case addresses = "Consul"
        case primary = "PrimaryDatacenter"
        case machines = "Machines"
        case catalogAgeMilliseconds = "CatalogAgeMilliseconds"
        case recordsAgeMilliseconds = "RecordsAgeMilliseconds"
        case comparisons = "Comparisons"
        case report = "Import"
        case activity = "Activity"
        case troubles = "Troubles"
        case finish = "Finish"
        case outcome = "Outcome"
    }
}

/// `a, b, c and 4 more`.
func listing(_ names: some Collection<String>, atMost count: Int = 10) -> String {
    names.sorted().prefix(count).joined(separator: ", ")
        + (names.count > count ? " and \(names.count - count) more" : "")
}
