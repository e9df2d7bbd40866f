import APIModel
import Registry
import Threads
import Units

// One program, such as Nomad, may fill an agent up to its limits. Beyond them, the others share a reserve of a quarter.
extension LocalRows {
    /// Call this only above the limit, because it looks at all rows.
    /// - Parameter added: the ids of the new rows of this kind.
    func fitsReserve(
        _ added: Set<ByteKey>, areServices: Bool, of changes: [RowChange], total: Int, limit: Int
    ) -> Bool {
        var services: [ByteKey: String] = [:]
        var checks: [ByteKey: String] = [:]
        func note(_ service: ServiceDefinition) {
            services[ByteKey(service.effectiveID)] = service.token.isEmpty ? service.name : service.token
        }
        func note(_ check: CheckDefinition) {
            checks[ByteKey(check.effectiveID)] = services[ByteKey(check.serviceID)] ?? check.token
        }
        for service in self.services.values { note(service.definition) }
        for case .putService(let service, _, _) in changes { note(service) }
        for check in self.checks.values where !areServices { note(check.definition) }
        for case .putCheck(let check, _) in changes { note(check) }
        let owners: [ByteKey: String] = areServices ? services : checks
        // The last request is the one to decide. Earlier ones of the batch are admitted already.
        let last: RowChange? = changes.last { $0.key.isService == areServices && added.contains($0.key.id) }
        let owner: String? = last.flatMap { owners[$0.key.id] }
        return Quota.allows(held: owners.values.count { $0 == owner }, used: total, limit: limit + limit / 4)
    }
}
