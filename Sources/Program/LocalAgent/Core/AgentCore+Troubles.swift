import Diagnosis
import Protocol
import Units

extension AgentCore {
    /// Why the catalog lacks rows of this node. Empty while it has all, or a write is only under way.
    /// - Parameter refusals: the catalog's reasons, by the ids of services.
    func syncTroubles(_ refusals: [String: String]) -> [Trouble] {
        if let taken = self.sync.nameTaken { return [Trouble(.nameTaken, "", taken.reason)] }
        let missing: Int = self.outOfSync
        if missing == 0 { return [] }
        let services: [Trouble] = self.rows.sortedServices.compactMap { service in
            let (id, reason): (String, String?) = (service.row.id, refusals[service.row.id])
            guard service.mark.isRejected || !service.mark.isSynced && reason != nil else { return nil }
            let isDenied: Bool = ["Permission denied", "ACL not found"].contains { reason?.hasPrefix($0) == true }
            return Trouble(
                isDenied ? .registrationDenied : .registrationRefused, id,
                "\(id): \(reason ?? "the log has the reason")",
                services: [service.row.name])
        }
        if !services.isEmpty { return services }
        let checks: [Trouble] = self.rows.sortedChecks.filter(\.mark.isRejected).map {
            Trouble(.registrationRefused, $0.row.id, "the check \($0.row.id)", services: [$0.row.serviceName])
        }
        if !checks.isEmpty || self.sync.failures == 0 && !self.sync.wasRefused { return checks }
        return [Trouble(.syncStuck, "", "the catalog lacks \(Words.count(missing, "change"))")]
    }
}
