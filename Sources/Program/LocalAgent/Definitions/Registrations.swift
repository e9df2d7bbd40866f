import APIModel

/// What was registered over an agent's API. It passes from one agent to another that takes its place.
public struct Registrations: Sendable, Equatable {
    public struct Service: Sendable, Equatable {
        public var definition: ServiceDefinition
        /// The service that this sidecar belongs to; "" for other services.
        public var parent: String

        public init(_ definition: ServiceDefinition, parent: String) {
            (self.definition, self.parent) = (definition, parent)
        }
    }

    /// The last report to a TTL check.
    public struct Report: Sendable, Equatable {
        public var status: String
        public var output: String
        /// Nanoseconds since 1970.
        public var expiresAt: UInt64

        public init(status: String, output: String, expiresAt: UInt64) {
            (self.status, self.output, self.expiresAt) = (status, output, expiresAt)
        }
    }

    public var services: [Service] = []
    public var checks: [CheckDefinition] = []
    /// The reports, by the ids of the checks, also of those in the configuration.
    public var reports: [String: Report] = [:]

    public init() {}

    /// Leaves out what the configuration has registered.
    public init(_ rows: [StoredRow]) throws {
        for row in rows {
            switch row.kind {
            case .service:
                let stored: StoredService = try StoredCoding.decode(StoredService.self, from: row.bytes)
                if stored.configured { continue }
                self.services.append(Service(stored.definition.definition, parent: stored.parent))
            case .check:
                let stored: StoredCheck = try StoredCoding.decode(StoredCheck.self, from: row.bytes)
                if !stored.configured { self.checks.append(stored.definition.definition) }
            case .checkState:
                let stored: StoredCheckState = try StoredCoding.decode(StoredCheckState.self, from: row.bytes)
                self.reports[row.id] = Report(status: stored.status, output: stored.output, expiresAt: stored.expiresAt)
            case .removal: break
            }
        }
    }

    /// - Parameters: the services and checks of the configuration. At the start, a check is dropped if its service has no row,
    ///   and a report if its check has none.
    public func rows(beside configured: [ServiceDefinition], _ configuredChecks: [CheckDefinition]) throws
        -> [StoredRow]
    {
        func row(_ kind: StoredRow.Kind, _ id: String, _ value: some Encodable) throws -> StoredRow {
            StoredRow(kind: kind, id: id, bytes: try StoredCoding.encode(value))
        }
        var rows: [StoredRow] = []
        let reported: [CheckDefinition] = (configured.flatMap(\.inlineChecks) + configuredChecks).filter {
            $0.isTTL && self.reports[$0.effectiveID] != nil
        }
        let checked: Set<String> = Set((self.checks + reported).map(\.serviceID))
        for service in configured where checked.contains(service.effectiveID) {
            let stored: StoredService = .init(definition: StoredDefinition(service), parent: "", configured: true)
            rows.append(try row(.service, service.effectiveID, stored))
        }
        for service in self.services {
            let stored: StoredService = .init(
                definition: StoredDefinition(service.definition), parent: service.parent, configured: false)
            rows.append(try row(.service, service.definition.effectiveID, stored))
        }
        for (check, isConfigured) in self.checks.map({ ($0, false) }) + reported.map({ ($0, true) }) {
            let stored: StoredCheck = .init(definition: StoredDefinition(check), configured: isConfigured)
            rows.append(try row(.check, check.effectiveID, stored))
        }
        for (id, report) in self.reports {
            let stored: StoredCheckState = .init(
                status: report.status, output: report.output, expiresAt: report.expiresAt)
            rows.append(try row(.checkState, id, stored))
        }
        return rows
    }
}
