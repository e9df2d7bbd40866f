import ClusterAPI
import Logging
import MeshPolicy
import Protocol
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
        var rest: ArraySlice<Document> = self.addresses.look(registry, at: now)[...]
        do throws(ClusterError) {
            while !rest.isEmpty {
                let command: LogCommand = DocumentStore.deletion(
                    of: VirtualAddress.kind, rest.prefix(256).map { ($0.name, $0.modifyIndex) })
                _ = try await self.server.propose(
                    command, identity: self.server.identity.nodeName, timeout: .seconds(10))
                rest = rest.dropFirst(256)
            }
        } catch {
            // The next look finds them again.
            self.server.logger.debug("unused virtual addresses were not removed", metadata: ["reason": "\(error)"])
        }
    }
}
