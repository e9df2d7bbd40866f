import ClusterAPI
import Logging
import Protocol
import Registry
import Units

/// The leader removes services that have been critical for too long and that no agent manages.
struct OverdueServiceRemover<Ports: JobPorts>: RepeatedJob {
    let server: Ports
    var watch: OverdueServices

    mutating func work() async throws {
        guard self.server.isLeader, let registry = self.server.currentView?.registry else { return self.watch.forget() }
        for check in self.watch.look(registry, at: self.server.surroundings.now()) {
            try await self.removeService(of: check)
        }
    }

    /// Does nothing if the check has changed since.
    private func removeService(of check: HealthCheck) async throws {
        var unchanged = LogTxnOp()
        unchanged.check.verb = .rowDeleteCas
        unchanged.check.check = check.message
        unchanged.check.index = check.modifyIndex
        var removal = LogTxnOp()
        removal.service.verb = .rowDelete
        removal.service.node = check.node
        removal.service.service.id = check.serviceID
        var command = LogCommand()
        command.txn.ops = [unchanged, removal]
        guard case .txn(let done)? = try await self.server.write(command).kind, done.errors.isEmpty else { return }
        self.server.logger.info(
            "deregistered a service that was critical for too long",
            metadata: ["node": "\(check.node)", "service": "\(check.serviceID)", "check": "\(check.id)"])
    }
}
