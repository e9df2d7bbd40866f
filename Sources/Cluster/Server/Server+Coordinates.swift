import ClusterAPI
import Protocol
import Registry
import Synchronization
import Units

// Network coordinates. Each server measures the other servers. Each agent measures the servers and reports its
// coordinate to the one that keeps its lease. The servers then store the coordinates in the cluster's state.
extension Server {
    public var coordinate: Coordinate? { self.coordinates.coordinate }

    /// Measures the distances to the other servers at intervals. Runs until cancelled.
    func measureRoundTrips() async {
        guard self.settings.hasCoordinates else { return }
        while !Task.isCancelled {
            do { try await EverySecond.shared.next() } catch { return }
            guard let registry = self.currentView?.registry else { continue }
            self.coordinates.begin(at: registry.coordinate(ofNode: self.identity.nodeName).value)
            if let peer = self.coordinates.next(of: self.otherServers) {
                await self.coordinates.look(at: peer, through: self.pool)
            }
        }
    }

    /// Their addresses.
    package var otherServers: [String] {
        let members = self.loop.published.withLock { $0.configuration.allMembers }
        return members.filter { $0.id != self.nodeID }.compactMap { self.address(of: $0.id) }
    }

    /// The maximum number of documents in one entry. More must wait for the next one.
    private static let batchMax = 256

    /// Every 5 s, writes the changed coordinates in one entry. Only significant changes count, so that the log of an
    /// idle cluster does not grow. Runs until cancelled.
    func recordCoordinates() async {
        while !Task.isCancelled {
            do { try await Task.sleep(nanoseconds: 5_000_000_000) } catch { return }
            let documents = self.unwrittenCoordinates
            if documents.isEmpty { continue }
            do throws(ClusterError) {
                try await DocumentStore(self, writeTimeout: .seconds(5)).putAll(documents)
            } catch {
                self.logger.debug("coordinates were not written", metadata: ["reason": "\(error)"])
            }
        }
    }

    private var unwrittenCoordinates: [Document] {
        guard let registry = self.currentView?.registry, registry.hasDocuments else { return [] }
        var known = self.agents.withLock { $0.coordinates }
        known[self.identity.nodeName] = self.coordinates.coordinate
        let documents = known.sorted { $0.key < $1.key }.compactMap { registry.writing($0.value, ofNode: $0.key) }
        return Array(documents.prefix(Self.batchMax))
    }
}
