import Protocol
import Registry
import Units

// Without servers, the catalog learns nothing new of this node. But the agent knows its own services and their checks.
extension LocalAgent {
    /// The rows of a topic, as they would be if the catalog had this node's present state.
    /// - Parameter view: the last known rows. Nil if there are none.
    /// - Returns: nil if this node has nothing to add or to remove.
    public func ownRows(of topic: ViewTopic, over view: Registry?) -> Registry? {
        var registry: Registry = view ?? Registry()
        var commands: [LogCommand] = []
        switch topic {
        case .service(let name): commands = self.commands(forService: name.description, over: registry)
        case .node where topic == .node(named: self.settings.nodeName): commands = [self.registration(of: nil, [])]
        default: break
        }
        if commands.isEmpty { return nil }
        return registry.tryOut(commands) ? registry : nil
    }

    /// - Parameter name: in ASCII lower case.
    private func commands(forService name: String, over view: Registry) -> [LogCommand] {
        let (rows, state): (LocalRows, LocalState) = (self.rows, self.currentState())
        var commands: [LogCommand] = []
        let services: [LogService] = state.services.filter { ByteKey($0.name.asciiLowercased) == ByteKey(name) }
        let refusals: [String: String] = self.refusals
        // The instances that keep the view's row, and take only their checks from here.
        var kept: Set<String> = []
        var statuses: [String: String] = [:]
        for instance in view.health(ofService: name).value
        where ByteKey(instance.node.name.asciiLowercased) == ByteKey(self.settings.nodeName.asciiLowercased) {
            let id: String = instance.service.id
            // Others may have written an instance on this node into the catalog.
            guard state.service(id) != nil || rows.removals[.service(id)] != nil else { continue }
            for check in instance.checks {
                statuses[check.id] = check.status.rawValue
                if rows.removals[.check(check.id)] != nil { commands.append(self.removal { $0.checkID = check.id }) }
            }
            // A refusal removes nothing from the catalog. It may even come from empty servers that wait for a restore.
            if refusals[id] == nil || !services.contains(where: { $0.id == id }) {
                commands.append(self.removal { $0.serviceID = id })
            } else {
                kept.insert(id)
            }
        }
        for service in services where refusals[service.id] == nil || kept.contains(service.id) {
            let checks: [LogCheck] = state.checks(of: service).map { check in
                var check: LogCheck = check
                // After a start, a check keeps its last known status until it has run.
                if rows.checks[ByteKey(check.id)]?.awaitsResult == true, let status = statuses[check.id] {
                    check.status = status
                }
                return check
            }
            commands.append(self.registration(of: kept.contains(service.id) ? nil : service, checks))
        }
        return commands
    }

    private func registration(of service: LogService?, _ checks: [LogCheck]) -> LogCommand {
        var command: LogCommand = .init()
        command.register.node = self.rows.node.row
        if let service { command.register.service = service }
        command.register.checks = checks
        return command
    }

    private func removal(_ choose: (inout LogDeregister) -> Void) -> LogCommand {
        var command: LogCommand = .init()
        command.deregister.node = self.settings.nodeName
        choose(&command.deregister)
        return command
    }
}
