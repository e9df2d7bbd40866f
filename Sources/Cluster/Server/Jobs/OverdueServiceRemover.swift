import ClusterAPI
import Logging
import Protocol
import Registry
import Units

/// The leader removes services that have been critical for too long and that no agent manages.
struct OverdueServiceRemover: RepeatedJob {
    private let server: Server
    private var watch: OverdueServices

    init(server: Server) {
        self.server = server
        self.watch = OverdueServices(minimum: server.settings.minimumDeregisterAfter)
    }

    mutating func work() async {
        guard self.server.isLeader else { return self.watch.forget() }
        for check in self.watch.look(self.server.registry, at: SystemClock.now()) {
            await self.removeService(of: check)
        }
    }

    /// Does nothing if the check has changed since.
    private func removeService(of check: HealthCheck) async {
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
        let result = try? await self.server.propose(
            command, identity: self.server.identity.nodeName, timeout: .seconds(5))
        // Failed removals are repeated after one second.
        guard case .txn(let done)? = result?.kind, done.errors.isEmpty else { return }
        self.server.logger.info(
            "deregistered a service that was critical for too long",
            metadata: ["node": "\(check.node)", "service": "\(check.serviceID)", "check": "\(check.id)"])
    }
}
