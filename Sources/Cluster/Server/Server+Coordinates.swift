import ClusterAPI
import Leases
import Logging
import NodeParts
import Protocol
import Raft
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
    public var otherServers: [String] {
        let members = self.loop.published.withLock { $0.configuration.allMembers }
        return members.filter { $0.id != self.nodeID }.compactMap { self.address(of: $0.id) }
    }

    /// The maximum number of documents in one entry. More must wait for the next one.
    private static let batchMax = 256

    /// Every 5 s, writes the changed coordinates in one entry. Only significant changes count, so that the log of an
    /// idle cluster does not grow. Among thousands of nodes some always change, so there they wait for a change of the catalog.
    /// Runs until cancelled.
    func recordCoordinates() async {
        var (catalog, activeUntil): ([UInt128], Int) = ([], 0)
        for round in 0... {
            do { try await Task.sleep(nanoseconds: 5_000_000_000) } catch { return }
            guard let (mark, spreadTime) = self.currentView?.reading({ ($0.mark(of: .services), $0.spreadTime) })
            else { continue }
            // A new node usually ends its first measurement within four rounds.
            if mark != catalog { (catalog, activeUntil) = (mark, round + 4) }
            let isQuiet: Bool = spreadTime >= .milliseconds(450) && round > activeUntil
            // A restore or a user may have changed the stored ones.
            let documents = self.unwrittenCoordinates(ofAll: round % 12 == 0 && !isQuiet, onlyFirst: isQuiet)
            if documents.count == Self.batchMax { activeUntil = max(activeUntil, round + 1) }
            if documents.isEmpty { continue }
            do throws(ClusterError) {
                try await DocumentStore(self, writeTimeout: .seconds(5)).putAll(documents)
            } catch {
                self.logger.debug("coordinates were not written", metadata: ["reason": "\(error)"])
            }
        }
    }

    /// - Parameter onlyFirst: true to leave out the nodes that have a coordinate.
    private func unwrittenCoordinates(ofAll: Bool, onlyFirst: Bool) -> [Document] {
        guard let registry = self.currentView?.registry, registry.hasDocuments else { return [] }
        var known = self.agents.withLock { $0.coordinates(ofAll: ofAll || registry.spreadTime == .zero) }
        known[self.identity.nodeName] = self.coordinates.coordinate
        if onlyFirst { known = known.filter { registry.coordinate(ofNode: $0.key).value == nil } }
        let missing: [String: Coordinate] = known.filter { registry.coordinate(ofNode: $0.key).value != $0.value }
        self.agents.withLock { $0.compared(known, missing: Set(missing.keys)) }
        let documents = missing.sorted { $0.key < $1.key }.lazy.compactMap {
            registry.writing($0.value, ofNode: $0.key)
        }
        return Array(documents.prefix(Self.batchMax))
    }
}
