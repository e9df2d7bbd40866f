import APIModel
import Protocol
import Units

// Decides what a request changes, and applies the changes once they are on disk.

extension AgentCore {
    /// The changes that fulfil a request.
    func changes(for request: AgentRequest, at now: Instant) throws(LocalAgentError) -> [RowChange] {
        switch request {
        case .putService(let definition, let replacesChecks, let configured):
            if configured, let text = definition.validate() { throw .invalid(text) }
            return try self.registration(of: definition, replacesChecks: replacesChecks, configured: configured)
        case .putCheck(let definition, let configured):
            return try self.registration(of: definition, configured: configured)
        case .removeService(let id):
            guard self.rows.services[ByteKey(id)] != nil else { throw .unknownService(id) }
            return self.removal(ofService: id)
        case .removeCheck(let id):
            guard self.rows.checks[ByteKey(id)] != nil else { throw .unknownCheck(id) }
            return [.removeCheck(id)]
        case .maintainService(let id, let enabled, let reason, let token):
            guard self.rows.services[ByteKey(id)] != nil else { throw .unknownService(id) }
            var check = Maintenance.check(service: id, reason: reason)
            check.token = token
            return self.maintenance(check, enabled: enabled)
        case .maintainNode(let enabled, let reason):
            return self.maintenance(Maintenance.check(service: nil, reason: reason), enabled: enabled)
        case .removeConfiguredServices(let kept):
            let gone = self.rows.sortedServices.filter {
                $0.configured && $0.parent.isEmpty && !kept.contains(ByteKey($0.row.id))
            }
            return gone.flatMap { self.removal(ofService: $0.row.id) }
        case .removeConfiguredChecks(let kept):
            let gone = self.rows.sortedChecks.filter { check in
                let parent = self.rows.services[ByteKey(check.row.serviceID)]?.parent ?? ""
                return check.configured && parent.isEmpty && !kept.contains(ByteKey(check.row.id))
            }
            return gone.map { .removeCheck($0.row.id) }
        case .removeOverdueService:
            return self.firstOverdueCheck(at: now).map { self.removal(ofService: $0.row.serviceID) } ?? []
        }
    }

    /// All rows that the request may read or change. Nil if it may be any row. Requests without common rows can be decided and
    /// written together.
    func subjects(of request: AgentRequest) -> Set<RowKey>? {
        guard case .putService(let definition, _, false) = request else { return nil }
        let id = definition.effectiveID
        // A sidecar's port depends on the ports of all other services.
        guard definition.sidecar.isEmpty, definition.kind != "connect-proxy", self.rows.sidecars(of: id).isEmpty else {
            return nil
        }
        var subjects: Set = [RowKey.service(id)]
        for check in self.rows.checks(of: id) { subjects.insert(.check(check.row.id)) }
        for check in definition.inlineChecks { subjects.insert(.check(check.effectiveID)) }
        return subjects
    }

    /// The rows that the catalog must have before the caller gets an answer, even if the request does not change them. A caller
    /// may repeat a registration because the first answer was lost. The catalog may not have it yet.
    func concerns(of request: AgentRequest) -> [RowKey] {
        switch request {
        case .putService(let definition, _, _):
            let id = definition.effectiveID
            return [id, definition.sidecarID].compactMap { $0.map(RowKey.service) }
                + definition.inlineChecks.map { RowKey.check($0.effectiveID) }
        case .putCheck(let definition, _): return [.check(definition.effectiveID)]
        case .maintainService(let id, _, _, _): return [.check(Maintenance.servicePrefix + id)]
        case .maintainNode: return [.check(Maintenance.nodeCheckID)]
        case .removeService, .removeCheck, .removeConfiguredServices, .removeConfiguredChecks, .removeOverdueService:
            return []
        }
    }

    /// The requests that apply a configuration, in order. They register its services and checks, and remove those of earlier
    /// configurations. Registrations over the API remain.
    /// - Throws: if one of the definitions is invalid. Then none of them must be registered.
    public func requests(
        toConfigure services: [ServiceDefinition], _ checks: [CheckDefinition]
    ) throws(LocalAgentError) -> [AgentRequest] {
        var definitions: [ServiceDefinition] = []
        for service in services {
            if let text = service.validate() { throw .invalid("service \(service.name): \(text)") }
            _ = try self.registration(of: service, replacesChecks: false, configured: true)
            definitions.append(service)
            // An automatic port is not known yet.
            if let written = service.sidecar.first, let id = service.sidecarID {
                definitions.append(try SidecarDefaults.fill(written, id: id, port: written.port, parent: service))
            }
        }
        try self.demandOwnPorts(of: definitions)
        let serviceIDs = Set(services.map { ByteKey($0.effectiveID) })
        for check in checks {
            var alone = check
            // The check's service may be in the same configuration, and not registered yet.
            if serviceIDs.contains(ByteKey(check.serviceID)) { alone.serviceID = "" }
            _ = try self.registration(of: alone, configured: true)
        }
        let inline = services.flatMap { $0.inlineChecks }
        let checkIDs = Set((checks + inline).map { ByteKey($0.effectiveID) })
        var requests = [AgentRequest.removeConfiguredServices(except: serviceIDs)]
        for service in services { requests.append(.putService(service, replacesChecks: false, configured: true)) }
        for check in checks { requests.append(.putCheck(check, configured: true)) }
        requests.append(.removeConfiguredChecks(except: checkIDs))
        return requests
    }

    /// Checks the sidecars of a configuration against each other, and against the registrations over the API. A conflict that
    /// is registered already must not keep the agent from starting.
    private func demandOwnPorts(of configured: [ServiceDefinition]) throws(LocalAgentError) {
        var all: [ByteKey: ServiceDefinition] = self.rows.services.all.filter { !$0.value.configured }.mapValues(
            \.definition)
        for (number, var definition) in configured.enumerated() {
            // Each sidecar will get an automatic port that nothing else has.
            if definition.port == 0 { definition.port = UInt32(65_536 + number) }
            all[ByteKey(definition.effectiveID)] = definition
        }
        var ports = ProxyPortIndex()
        for (id, definition) in all { ports.replace(nil, with: definition, at: id) }
        let node: String = self.settings.address
        for id in configured.map({ ByteKey($0.effectiveID) }) {
            guard let definition = all[id] else { continue }
            let old: ServiceDefinition? = self.rows.services[id]?.definition
            let wasInConflict: Bool = old.flatMap { ports.conflict(of: $0, node: node) } != nil
            if let text = (wasInConflict ? nil : ports.conflict(of: definition, node: node))
                ?? ports.sharedListener(of: definition, replacing: old, node: node)
            {
                throw .invalid(text)
            }
        }
    }

    // MARK: - Decisions

    /// The changes for a service with its checks and its sidecar.
    private func registration(
        of definition: ServiceDefinition, replacesChecks: Bool, configured: Bool
    ) throws(LocalAgentError) -> [RowChange] {
        let id = definition.effectiveID
        var changes = try self.registration(
            ofOne: definition, parent: "", replacesChecks: replacesChecks, configured: configured)
        let sidecarID: String? = definition.sidecarID
        for old in self.rows.sidecars(of: id) where sidecarID != old.row.id {
            // A later registration over the API often does not mention the sidecar. Keep it.
            if definition.sidecar.isEmpty, !configured { continue }
            changes += self.removal(ofService: old.row.id)
        }
        if let written = definition.sidecar.first, let sidecarID {
            let port = try self.sidecarPort(written, id: sidecarID)
            let sidecar = try SidecarDefaults.fill(written, id: sidecarID, port: port, parent: definition)
            if let text = sidecar.validate() { throw .invalid("Invalid SidecarService: \(text)") }
            changes += try self.registration(
                ofOne: sidecar, parent: id, replacesChecks: replacesChecks || configured, configured: configured)
        }
        return changes
    }

    private func registration(
        ofOne definition: ServiceDefinition, parent: String, replacesChecks: Bool, configured: Bool
    ) throws(LocalAgentError) -> [RowChange] {
        let id = definition.effectiveID
        try definition.demandFreeID()
        var plain = definition
        plain.id = id
        plain.checks = []
        plain.sidecar = []
        let old = self.rows.services[ByteKey(id)]
        // Files are applied one service after another, so two of them may exchange their ports. `demandOwnPorts` checks those.
        if !configured {
            let (ports, node): (ProxyPortIndex, String) = (self.rows.services.proxyPorts, self.settings.address)
            if let text = ports.conflict(of: definition, node: node)
                ?? ports.sharedListener(of: plain, replacing: old?.definition, node: node)
            {
                throw .invalid(text)
            }
        }
        var changes: [RowChange] = []
        // If the catalog has refused this registration, send it again. The caller gets the new result.
        if old?.definition != plain || old?.parent != parent || old?.configured != configured
            || old?.mark.isRejected == true
        {
            changes.append(.putService(plain, parent: parent, configured: configured))
        }
        let checks = definition.inlineChecks
        for check in checks { changes += try self.putting(check, configured: configured) }
        if replacesChecks {
            let kept = Set(checks.map { ByteKey($0.effectiveID) })
            for check in self.rows.checks(of: id) {
                // Maintenance is set by a person, and must be ended by a person.
                if kept.contains(ByteKey(check.row.id)) || Maintenance.isMaintenance(checkID: check.row.id) { continue }
                changes.append(.removeCheck(check.row.id))
            }
        }
        return changes
    }

    /// The changes that remove a service with its checks and its sidecar.
    private func removal(ofService id: String) -> [RowChange] {
        var changes = self.rows.checks(of: id).map { RowChange.removeCheck($0.row.id) }
        changes.append(.removeService(id))
        for sidecar in self.rows.sidecars(of: id) { changes += self.removal(ofService: sidecar.row.id) }
        return changes
    }

    /// The port in the definition, or the sidecar's current port, or the lowest port that no service on this machine uses.
    private func sidecarPort(_ written: ServiceDefinition, id: String) throws(LocalAgentError) -> UInt32 {
        if written.port > 0 { return written.port }
        guard let range = self.settings.sidecarPorts else { throw SidecarDefaults.noPort }
        let old = self.rows.services[ByteKey(id)]?.definition.port ?? 0
        if range.contains(old) { return old }
        let free: UInt32? = range.first { [services = self.rows.services] port in
            !services.uses(port: port) && !services.proxyPorts.hasAdded(port: port, node: self.settings.address)
        }
        guard let free else {
            throw .invalid(
                "Invalid SidecarService: no port provided for sidecar_service and none left in the configured range "
                    + "[\(range.lowerBound), \(range.upperBound)]")
        }
        return free
    }

    // MARK: - Applying changes

    mutating func putService(_ definition: ServiceDefinition, parent: String, configured: Bool) {
        let key = ByteKey(definition.effectiveID)
        var row = definition.catalogForm(locality: self.settings.locality)
        if var service = self.rows.services[key] {
            let keepsTags: Bool =
                configured && definition.enableTagOverride && service.definition.tags == definition.tags
            if keepsTags { row.tags = service.row.tags }
            let isChanged: Bool = service.row != row || service.mark.isRejected
            if isChanged, keepsTags { self.sync.readsFirst = true }
            if service.row.tags != row.tags { service.hasNewTags = true }
            (service.definition, service.parent, service.configured, service.row) = (
                definition, parent, configured, row
            )
            self.rows.services[key] = service
            if isChanged { self.rewrite(service: row.id) }
        } else {
            self.rows.services[key] = LocalService(
                definition: definition, parent: parent, configured: configured, row: row, mark: self.newMark())
        }
        if !self.rows.keepsRemoval(.service(row.id), for: row.name) { self.forgetRemoval(.service(row.id)) }
        self.rows.spellings.insert(.service(definition.effectiveID))
        for check in self.rows.checks(of: row.id) where check.row.serviceName != row.name {
            let checkKey = ByteKey(check.row.id)
            self.rows.checks[checkKey]?.row.serviceName = row.name
            self.rows.checks[checkKey]?.mark.changed()
        }
    }

    /// Somebody may have changed or removed these rows in the catalog. So a registration writes them even if it changes nothing here.
    mutating func rewrite(_ keys: [RowKey]) {
        if case .reading = self.sync.exchange {
            let checks: [LocalCheck] = keys.filter(\.isService).flatMap { self.rows.checks(of: $0.id.description) }
            self.sync.rewritten.formUnion(keys + checks.map { RowKey.check($0.row.id) })
        }
        for key in keys {
            guard key.isService, let service = self.rows.services[key.id] else {
                if !key.isService { self.rows.checks[key.id]?.mark.changed() }
                continue
            }
            if service.definition.enableTagOverride, service.mark.isSynced { self.sync.readsFirst = true }
            self.rewrite(service: service.row.id)
        }
        self.sync.isWoken = true
    }

    /// The catalog removes a service with its checks. If the service came back alone, it would count as passing.
    private mutating func rewrite(service id: String) {
        self.rows.services[ByteKey(id)]?.mark.changed()
        for check in self.rows.checks(of: id) { self.rows.checks[ByteKey(check.row.id)]?.mark.changed() }
    }
}
