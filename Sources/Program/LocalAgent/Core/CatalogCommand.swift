import APIModel
import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import SwiftProtobuf
import Units

/// A command for the catalog, and the rows that it writes or removes.
struct CatalogCommand: Sendable {
    enum Row: Sendable {
        case node(version: UInt64)
        case service(ByteKey, version: UInt64)
        case check(ByteKey, version: UInt64, output: String)
        case removal(RowKey, number: UInt64)
    }

    var command: LogCommand
    var rows: [Row]
    /// Nil if the node's certificate is enough.
    var token: RegistrationToken?

    var bytes: Int { (try? self.command.serializedBytes() as [UInt8])?.count ?? 0 }

    func registers(anyOf keys: Set<RowKey>) -> Bool {
        self.rows.contains { row in
            switch row {
            case .service(let id, _): keys.contains(RowKey(isService: true, id: id))
            case .check(let id, _, _): keys.contains(RowKey(isService: false, id: id))
            case .node, .removal: false
            }
        }
    }

    /// Divides the command into what the node's certificate allows, and the rest.
    /// - Parameter known: the checks that the catalog has, by their ids.
    func split(_ known: [ByteKey: LogCheck]) -> (tokenless: CatalogCommand?, needingToken: CatalogCommand?) {
        guard self.token != nil, case .register(let register)? = self.command.kind else { return (self, nil) }
        let free = register.checks.filter { check in
            known[ByteKey(check.id)].map { $0.hasSameDefinition(as: check) } ?? false
        }
        if free.isEmpty { return (nil, self) }
        if free.count == register.checks.count, !register.hasService { return (self, nil) }
        let ids = Set(free.map { ByteKey($0.id) })
        var (tokenless, rest) = (self, self)
        tokenless.command.register.clearService()
        tokenless.command.register.checks = free
        rest.command.register.checks.removeAll { ids.contains(ByteKey($0.id)) }
        (tokenless.rows, rest.rows) = ([], [])
        for row in self.rows {
            switch row {
            case .check(let id, _, _) where ids.contains(id): tokenless.rows.append(row)
            case .node:
                tokenless.rows.append(row)
                rest.rows.append(row)
            case .check, .service, .removal: rest.rows.append(row)
            }
        }
        return (tokenless, rest)
    }
}

/// Where the token for a service's registration comes from.
public struct RegistrationToken: Sendable, Equatable {
    /// The token of the definition; "" if it has none. Then one of the agent's tokens is used.
    public var own: String
    /// True if the service comes from a configuration file.
    public var isConfigured: Bool
}

extension ArraySlice<CatalogCommand> {
    /// The first commands, as many as fit into one write to the catalog, which has one token. At least one.
    func batch(_ settings: LocalAgentSettings) -> [CatalogCommand] {
        var batch: [CatalogCommand] = []
        var bytes = 0
        var token: RegistrationToken?
        var removed: Set<RowKey> = []
        for command in self.prefix(settings.maximumSyncBatch) {
            // The right for an id depends on its stored row. So the old row must be gone before the id is used again.
            if !removed.isEmpty, command.registers(anyOf: removed) { break }
            for case .removal(let key, _) in command.rows { removed.insert(key) }
            if let token, let other = command.token, other != token { break }
            token = token ?? command.token
            bytes += command.bytes
            if bytes > settings.maximumSyncBytes.rawValue, !batch.isEmpty { break }
            batch.append(command)
        }
        return batch
    }
}

extension [CatalogCommand] {
    /// A single command that contains all of them.
    var joined: LogCommand {
        if self.count == 1 { return self[0].command }
        var command = LogCommand()
        command.batch.commands = self.map(\.command)
        return command
    }
}

extension LocalRows {
    /// True if `commands` is not empty. This is faster.
    var hasDue: Bool {
        self.isNodeDue || self.hasRemovalsToTell && self.node.holdsName
            || !self.services.due.isEmpty || !self.checks.due.isEmpty
    }

    private var hasRemovalsToTell: Bool {
        self.removals.count > self.finishedRemovals.count + self.repeatedRemovals.count + self.refusedRemovals.count
    }

    /// Removals wait until the catalog has this node under its name. For that, the node may have to be registered first.
    private var isNodeDue: Bool {
        self.node.mark.isDue || self.hasRemovalsToTell && !self.node.holdsName && !self.node.mark.isRejected
    }

    /// The commands that update the catalog: first removals, then services with their checks, then checks of services that the
    /// catalog already has. Empty if the catalog is up to date.
    func commands() -> [CatalogCommand] {
        var commands: [CatalogCommand] = []
        let removals: [(key: RowKey, value: UInt64)] = self.removals.filter {
            !self.finishedRemovals.contains($0.key) && !self.repeatedRemovals.contains($0.key)
                && !self.refusedRemovals.contains($0.key)
        }
        .sorted { $0.key < $1.key }
        if self.node.holdsName {
            commands = removals.map { self.deregistration(of: $0.key, number: $0.value) }
        } else if self.isNodeDue, removals.contains(where: { self.mark(of: $0.key) != nil }) {
            // An id has a new owner. The catalog would refuse it before the removal, and the removal waits for the node.
            return [self.registration(of: nil, [])]
        }
        var dueChecks: [ByteKey: [LocalCheck]] = [:]
        for check in self.checks.due.sorted().compactMap({ self.checks[$0] }) {
            dueChecks[ByteKey(check.row.serviceID), default: []].append(check)
        }
        var registersNode = false
        for service in self.services.due.sorted().compactMap({ self.services[$0] }) {
            let checks = dueChecks.removeValue(forKey: ByteKey(service.row.id)) ?? []
            commands.append(self.registration(of: service, checks))
            registersNode = true
        }
        for (_, checks) in dueChecks.sorted(by: { $0.key < $1.key }) {
            commands.append(self.registration(of: nil, checks))
            registersNode = true
        }
        if self.isNodeDue && !registersNode { commands.append(self.registration(of: nil, [])) }
        return commands
    }

    /// Each registration also contains the node's own row.
    private func registration(of service: LocalService?, _ checks: [LocalCheck]) -> CatalogCommand {
        var register = LogRegister()
        register.node = self.node.row
        var rows: [CatalogCommand.Row] = [.node(version: self.node.mark.version)]
        if let service {
            register.service = service.row.written(byAgent: true)
            rows.append(.service(ByteKey(service.row.id), version: service.mark.version))
        }
        register.checks = checks.map { $0.row.written(byAgent: true) }
        for check in checks {
            rows.append(.check(ByteKey(check.row.id), version: check.mark.version, output: check.row.output))
        }
        var command = LogCommand()
        command.register = register
        let serviceCheck = checks.first { !$0.row.serviceID.isEmpty }
        let token =
            service.map { RegistrationToken(own: $0.definition.token, isConfigured: $0.configured) }
            ?? serviceCheck.map { self.token(of: $0) }
        return CatalogCommand(command: command, rows: rows, token: token)
    }

    /// A check without a token of its own uses that of its service.
    private func token(of check: LocalCheck) -> RegistrationToken {
        let service = self.services[ByteKey(check.row.serviceID)]
        let own = check.definition.token.isEmpty ? service?.definition.token ?? "" : check.definition.token
        return RegistrationToken(own: own, isConfigured: service?.configured ?? check.configured)
    }

    private func deregistration(of key: RowKey, number: UInt64) -> CatalogCommand {
        var deregister = LogDeregister()
        deregister.node = self.node.row.name
        if key.isService { deregister.serviceID = key.id.description } else { deregister.checkID = key.id.description }
        var command = LogCommand()
        command.deregister = deregister
        return CatalogCommand(command: command, rows: [.removal(key, number: number)])
    }
}

extension LocalRows {
    struct Comparison {
        /// True if a service has taken the catalog's tags (`EnableTagOverride`).
        var tagsChanged = false
        /// The catalog's outputs of those checks that differ only in their output.
        var outputs: [ByteKey: String] = [:]
    }

    /// Compares all rows with the catalog. Rows that differ, are missing there or have another writer become due. Removals stay due even if the catalog
    /// does not have the row: an earlier registration may still arrive, and then only a later removal deletes it.
    /// - Parameters:
    ///   - catalog: nil if the catalog does not have this node, or has another node with its name.
    ///   - comparesOutput: false if a different output alone is no reason to write the row.
    mutating func compare(with catalog: CatalogNode?, comparesOutput: Bool) -> Comparison {
        var result = Comparison()
        self.node.holdsName = catalog != nil
        self.refusedRemovals = []
        self.node.mark.note(catalog.map { LocalRows.isSame(self.node.row, $0.node) } ?? false)
        var services: [ByteKey: LogService] = [:]
        for row in catalog?.services ?? [] { services[ByteKey(row.id)] = row }
        var checks: [ByteKey: LogCheck] = [:]
        for row in catalog?.checks ?? [] { checks[ByteKey(row.id)] = row }
        for (key, service) in self.services {
            guard let row = services[key] else {
                self.services[key]?.mark.invalidate()
                continue
            }
            var mine = service.row
            if mine.tags == row.tags {
                self.services[key]?.hasNewTags = false
            } else if service.definition.enableTagOverride, !service.hasNewTags {
                mine.tags = row.tags
                self.services[key]?.row.tags = row.tags
                result.tagsChanged = true
            }
            // Writing such a row again could take back tags that another program has just set.
            let isOwn: Bool =
                service.definition.enableTagOverride || catalog?.ownRows.contains(.service(row.id)) == true
            self.services[key]?.mark.note(mine == row && isOwn)
        }
        for (key, check) in self.checks {
            guard let row = checks[key], catalog?.ownRows.contains(.check(row.id)) == true,
                LocalRows.isSame(check.row, row, comparesOutput: comparesOutput)
            else {
                self.checks[key]?.mark.invalidate()
                continue
            }
            self.checks[key]?.mark.note(true)
            // A check that has not run since the agent's start has no output yet.
            if row.output != check.row.output, !check.row.output.isEmpty { result.outputs[key] = row.output }
        }
        for key in self.removals.keys { self.finishRemovalIfReplaced(key) }
        return result
    }

    private static func isSame(_ mine: LogNode, _ row: LogNode) -> Bool {
        mine.id.lowercased() == row.id.lowercased() && mine.address == row.address && mine.meta == row.meta
            && mine.taggedAddresses == row.taggedAddresses && mine.datacenter == row.datacenter
    }

    private static func isSame(_ mine: LogCheck, _ row: LogCheck, comparesOutput: Bool) -> Bool {
        var row = row
        row.node = mine.node
        if !comparesOutput { row.output = mine.output }
        return mine == row
    }

    /// After the agent's start, each check gets its status from the catalog until it has a result. So a restart does not make
    /// services critical. A status from before a failure of the node says nothing, so don't call it then.
    /// - Returns: true if a status has changed.
    mutating func adoptStatuses(from catalog: CatalogNode) -> Bool {
        var isChanged = false
        for row in catalog.checks {
            let key = ByteKey(row.id)
            guard let check = self.checks[key], check.awaitsResult, check.row.status != row.status else { continue }
            self.checks[key]?.row.status = row.status
            self.checks[key]?.row.output = row.output
            self.checks[key]?.criticalSince = nil
            isChanged = true
        }
        return isChanged
    }
}

extension SyncMark {
    /// Stores whether the catalog's row is the same.
    fileprivate mutating func note(_ isSame: Bool) {
        if isSame { self.confirm(self.version) } else { self.invalidate() }
    }
}

extension AccessTokenSlots {
    func token(for registration: RegistrationToken?) -> String {
        guard let registration else { return "" }
        if !registration.own.isEmpty { return registration.own }
        let tokens = self.current
        return registration.isConfigured && !tokens.configuredServices.isEmpty
            ? tokens.configuredServices.exposed : tokens.standard.exposed
    }
}
