import ClusterAPI
import Leases
import Logging
import NodeParts
import Raft
import Registry
import Synchronization
import Units

// Network coordinates. Each server measures the other servers. Each agent measures the servers and reports its
// coordinate to the one that keeps its lease. The servers then store the coordinates in the cluster's state.

extension Server {
    public var coordinate: Coordinate? { self.coordinates.coordinate }

    /// The addresses of the other servers.
    public var otherServers: [String] {
        let members = self.loop.published.withLock { $0.configuration.allMembers }
        // A server without a log knows only those that its search has reached.
        if members.isEmpty { return self.connectedAddresses.filter { self.server(at: $0) != nil } }
        return members.filter { $0.id != self.nodeID }.compactMap { self.address(of: $0.id) }
    }
}

/// Measures the distances to the other servers.
struct RoundTripMeter: RepeatedJob {
    let server: Server

    func work() async {
        guard self.server.settings.hasCoordinates, let registry = self.server.currentView?.registry else { return }
        self.server.coordinates.begin(at: registry.coordinate(ofNode: self.server.identity.nodeName).value)
        if let peer = self.server.coordinates.next(of: self.server.otherServers) {
            await self.server.coordinates.look(at: peer, through: self.server.pool)
        }
    }
}

/// Writes the changed coordinates in one entry. Only significant changes count, so that the log of an idle cluster does not
/// grow. Among thousands of nodes some always change, so there they wait for a change of the catalog.
struct CoordinateWriter<Ports: MemberPorts>: RepeatedJob {
    let server: Ports
    /// The mark of the services in the last round.
    var catalog: [UInt128] = []
    var round: Int = 0
    /// The last round that follows a change of the catalog.
    var activeUntil: Int = 0
    var pause: Nanoseconds? { .seconds(5) }

    mutating func work() async {
        defer { self.round += 1 }
        guard let (mark, spreadTime) = self.server.currentView?.reading({ ($0.mark(of: .services), $0.spreadTime) })
        else { return }
        // A new node usually ends its first measurement within four rounds.
        if mark != self.catalog { (self.catalog, self.activeUntil) = (mark, self.round + 4) }
        let isQuiet: Bool = spreadTime >= .milliseconds(450) && self.round > self.activeUntil
        // A restore or a user may have changed the stored ones.
        let documents: [Document] = self.unwrittenCoordinates(
            ofAll: self.round % 12 == 0 && !isQuiet, onlyFirst: isQuiet)
        if documents.count == Self.batchMax { self.activeUntil = max(self.activeUntil, self.round + 1) }
        if documents.isEmpty { return }
        do throws(ClusterError) {
            try await DocumentStore(self.server, writeTimeout: .seconds(5)).putAll(documents)
        } catch {
            self.server.logger.debug("coordinates were not written", metadata: ["reason": "\(error)"])
        }
    }

    /// The maximum number of documents in one entry. More must wait for the next one.
    private static var batchMax: Int { 256 }

    /// - Parameter onlyFirst: true to leave out the nodes that have a coordinate.
    private func unwrittenCoordinates(ofAll: Bool, onlyFirst: Bool) -> [Document] {
        guard let registry = self.server.currentView?.registry, registry.hasDocuments else { return [] }
        var known = self.server.withLeases { $0.coordinates(ofAll: ofAll || registry.spreadTime == .zero) }
        known[self.server.identity.nodeName] = self.server.coordinate
        if onlyFirst { known = known.filter { registry.coordinate(ofNode: $0.key).value == nil } }
        let missing: [String: Coordinate] = known.filter { registry.coordinate(ofNode: $0.key).value != $0.value }
        self.server.withLeases { $0.compared(known, missing: Set(missing.keys)) }
        let documents = missing.sorted { $0.key < $1.key }.lazy.compactMap {
            registry.writing($0.value, ofNode: $0.key)
        }
        return Array(documents.prefix(Self.batchMax))
    }
}
