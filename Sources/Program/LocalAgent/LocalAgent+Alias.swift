import APIModel
import HealthChecks
import Protocol
import Units

// An alias check has the worst status among the checks of its target service and of that node itself (see Consul's documentation,
// "Alias checks").

extension CheckDefinition {
    /// True if the target is on this machine.
    var isLocalAlias: Bool { self.isAlias && self.aliasNode.isEmpty }
}

/// The target of an alias check.
struct AliasTarget: Sendable, Equatable {
    /// "" means this machine.
    var node: String
    /// "" means the node itself.
    var service: String

    init(_ definition: CheckDefinition) {
        self.node = definition.aliasNode
        self.service = definition.aliasService
    }

    /// - Parameters:
    ///   - checks: the checks of the service and of its node. Other checks are ignored. The alias itself must not be included.
    ///   - serviceExists: called if the target has no checks. Without a service it asks about the node.
    func verdict(of checks: [LogCheck], serviceExists: () -> Bool) -> (status: HealthStatus, output: String) {
        var status = HealthStatus.passing
        var output = "No checks found."
        var isFound = false
        for check in checks {
            let isNodes = check.serviceID.isEmpty
            // Otherwise, alias checks of the node would keep each other critical forever.
            if isNodes && check.type == "alias" { continue }
            if ByteKey(check.serviceID) == ByteKey(self.service) { isFound = true } else if !isNodes { continue }
            switch HealthStatus(rawValue: check.status) {
            case .passing, nil:
                if status == .passing { output = "All checks passing." }
            case .warning, .critical:
                status = check.status == HealthStatus.critical.rawValue ? .critical : .warning
                output = "Aliased check \"\(check.name)\" failing: \(check.output)"
            }
            if status == .critical { break }
        }
        if !isFound, !serviceExists() {
            if self.service.isEmpty { return (.critical, "Node \(self.node) could not be found") }
            return (.critical, "Service \(self.service) could not be found on node \(self.node)")
        }
        return (status, output)
    }
}

extension LocalAgent {
    /// Creates the runner of an alias check for another node.
    func follower(
        of definition: CheckDefinition, check id: String, run: UInt64,
        _ sink: @escaping @Sendable (CheckReport) async -> Void
    ) -> any RunningCheck {
        AliasFollower(
            target: AliasTarget(definition), own: (node: self.settings.nodeName, check: id),
            cluster: self.cluster, pause: self.settings.aliasPause
        ) { status, output in
            await sink(CheckReport(id: id, run: run, status: status, output: output))
        }
    }
}
