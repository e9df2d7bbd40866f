import HealthChecks
import Logging
import Units

extension Logger {
    /// Logs an event. At level `debug`, the messages about synchronized rows are the same as Consul's.
    func tell(_ event: AgentEvent, node: String) {
        switch event {
        case .catalogNotRead(let reason):
            self.warning(
                "can't read this node's services and checks from the catalog: trying again",
                metadata: ["error": "\(reason)"])
        case .catalogNotWritten(let reason, let wait, let pending):
            self.warning(
                "can't write this node's changes to the catalog: trying again",
                metadata: ["error": "\(reason)", "retry_in": "\(wait)", "pending": "\(pending)"])
        case .nameTaken(let reason):
            self.warning(
                "another node in the catalog has the name of this one: rename one of them, stop the other agent, or use serai force-leave -prune",
                metadata: ["node": "\(node)", "reason": "\(reason)"])
        case .refused(let reason):
            self.error(
                "the catalog refused a service or check of this node: trying again at the next full sync",
                metadata: ["node": "\(node)", "reason": "\(reason)"])
        case .syncedNode: self.debug("Synced node info")
        case .synced(let row):
            if row.isService {
                self.debug("Synced service", metadata: ["service": "\(row.id)"])
            } else {
                self.debug("Synced check", metadata: ["check": "\(row.id)"])
            }
        case .removed(let row):
            if row.isService {
                self.debug("Deregistered service", metadata: ["service": "\(row.id)"])
            } else {
                self.debug("Deregistered check", metadata: ["check": "\(row.id)"])
            }
        case .statusChanged(let check, let status):
            self.info("check changed its status", metadata: ["check": "\(check)", "status": "\(status.rawValue)"])
        case .removesOverdueService(let service, let check):
            self.info(
                "deregistering a service that was critical for too long",
                metadata: ["service": "\(service)", "check": "\(check)"])
        case .overdueServiceStays(let reason):
            self.warning("can't deregister a service that was critical for too long", metadata: ["error": "\(reason)"])
        case .rowNotRead(let kind, let id, let reason):
            self.error(
                "ignored a service or check in the agent's local state, because it can't be read",
                metadata: ["kind": "\(kind.rawValue)", "id": "\(id)", "error": "\(reason)"])
        case .notWritten(let what, let reason):
            let text =
                switch what {
                case .finishedRemovals: "can't delete records of finished deregistrations from the agent's local state"
                case .reports: "can't save the status of TTL checks: after a restart they would be critical"
                case .rowsWithoutOwner: "can't delete checks of removed services from the agent's local state"
                }
            self.warning("\(text)", metadata: ["error": "\(reason)"])
        case .outputsRefused(let status, let reason):
            self.debug(
                "the servers don't accept outputs of checks alone: writing them to the catalog",
                metadata: ["status": "\(status)", "reason": "\(reason)"])
        }
    }
}
