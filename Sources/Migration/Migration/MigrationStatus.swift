import RestorePreview

// The bodies of `/v1/operator/migration`.

package struct StartRequest: Sendable, Codable {
    package var addresses: [String]
    package var access: ConsulAccess

    package init(addresses: [String], access: ConsulAccess) { (self.addresses, self.access) = (addresses, access) }

    private enum CodingKeys: String, CodingKey {
        case addresses = "Addresses"
        case access = "Access"
    }
}

package struct FinishRequest: Sendable, Equatable, Codable {
    /// Tells this request's outcome from that of an earlier one.
    package var id: UInt32
    /// How long to look for writes that bypass Serai.
    package var watchMilliseconds: UInt32
    /// Consul stays the owner if writes would have to wait longer.
    package var pauseMilliseconds: UInt32
    /// True to finish although some of Consul's records are left out.
    package var leavesOut: Bool

    package init(id: UInt32, watchMilliseconds: UInt32, pauseMilliseconds: UInt32, leavesOut: Bool) {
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

package struct FinishOutcome: Sendable, Equatable, Codable {
    package var id: UInt32
    /// Empty if Serai has taken over.
    package var obstacles: [String] = []
    package var pauseMilliseconds: UInt64 = 0
    package var comparisons: [Comparison] = []

    private enum CodingKeys: String, CodingKey {
        case id = "ID"
        case obstacles = "Obstacles"
        case pauseMilliseconds = "PauseMilliseconds"
        case comparisons = "Comparisons"
    }
}

/// The rows of one kind on both sides.
package struct Comparison: Sendable, Equatable, Codable {
    package var kind: String
    package var consulRows: Int
    package var seraiRows: Int
    /// The SHA-256 of the rows in the order of their names.
    package var consulHash: String
    package var seraiHash: String
    /// The first three names.
    package var differing: [String]

    package var isEqual: Bool { self.consulHash == self.seraiHash }

    private enum CodingKeys: String, CodingKey {
        case kind = "Kind"
        case consulRows = "ConsulRows"
        case seraiRows = "SeraiRows"
        case consulHash = "ConsulHash"
        case seraiHash = "SeraiHash"
        case differing = "Differing"
    }
}

package struct MigrationStatus: Sendable, Codable {
    package struct Machine: Sendable, Codable {
        package var name: String
        package var address: String
        /// `consul` or `serai`.
        package var agent: String
        package var isServer: Bool
        package var isAlive: Bool

        private enum CodingKeys: String, CodingKey {
            case name = "Name"
            case address = "Address"
            case agent = "Agent"
            case isServer = "Server"
            case isAlive = "Alive"
        }
    }

    /// Nil without a migration.
    package var phase: MigrationPhase?
    package var addresses: [String] = []
    package var machines: [Machine] = []
    /// How long ago the catalog and the other records were known to be Consul's. Nil before the leader's first copy.
    package var catalogAgeMilliseconds: UInt64?
    package var recordsAgeMilliseconds: UInt64?
    package var comparisons: [Comparison] = []
    package var report: ImportReport?
    /// What the leader is doing, if it takes long.
    package var activity: String = ""
    package var troubles: [String] = []
    package var finish: FinishRequest?
    package var outcome: FinishOutcome?

    private enum CodingKeys: String, CodingKey {
        case phase = "Phase"
        case addresses = "Consul"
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
