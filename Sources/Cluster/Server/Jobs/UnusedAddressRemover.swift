import ClusterAPI
import MeshPolicy
import Registry
import Units

/// The leader removes the virtual addresses of services that are gone, because every agent with a proxy copies all addresses.
struct UnusedAddressRemover<Ports: JobPorts>: RepeatedJob {
    let server: Ports
    var addresses: UnusedAddresses = .init()
    var nextLook: Instant = .start

    mutating func work() async throws {
        let now: Instant = self.server.surroundings.now()
        // A new leader begins to count anew, so an address may go late, but never early.
        guard self.server.isLeader else { return self.addresses = UnusedAddresses() }
        guard now >= self.nextLook, let registry = self.server.currentView?.registry else { return }
        self.nextLook = now + .seconds(600)
        try await self.server.remove(self.addresses.look(registry, at: now), of: VirtualAddress.kind)
    }
}
