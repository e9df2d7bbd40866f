import ClusterAPI
import MeshPolicy
import Registry
import Units

/// The leader removes the virtual addresses of services that are gone, because every agent with a proxy copies all addresses.
struct UnusedAddressRemover: RepeatedJob {
    let server: Server
    var addresses: UnusedAddresses = UnusedAddresses()
    var nextLook: Instant = .start

    mutating func work() async {
        let now: Instant = SystemClock.now()
        // A new leader begins to count anew, so an address may go late, but never early.
        guard self.server.isLeader else { return self.addresses = UnusedAddresses() }
        guard now >= self.nextLook, let registry = self.server.currentView?.registry else { return }
        self.nextLook = now + .seconds(600)
        await self.server.remove(self.addresses.look(registry, at: now), of: VirtualAddress.kind)
    }
}
