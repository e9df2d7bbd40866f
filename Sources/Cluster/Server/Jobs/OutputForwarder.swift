import ClusterAPI
import NodeParts
import Protocol
import Raft
import Synchronization
import Transport
import Units

/// Forwards to the other servers the outputs of checks that nodes have reported to this one.
struct OutputForwarder: RepeatedJob {
    typealias Outbox = OutputOutbox<OutputKey>

    let server: Server
    var outboxes: [NodeID: Outbox] = [:]
    /// The number of rounds in which no member had an address.
    var unused: [String: Int] = [:]
    var round: Int = 0

    mutating func work() async {
        let news = self.server.outputStore.takeNews()
        let members: [Member] = self.server.loop.published.withLock { $0.configuration.allMembers }
        let others: Set<NodeID> = Set(members.map(\.id)).subtracting([self.server.nodeID])
        self.outboxes = self.outboxes.filter { others.contains($0.key) }
        for id in others { self.outboxes[id, default: Outbox()].add(news) }
        self.closeUnused(others)
        self.round += 1
        if self.round.isMultiple(of: 60) { self.removeOutdated() }
        await self.passAll()
    }

    /// The outbox of a server that is down would otherwise keep each check that there ever was.
    private mutating func removeOutdated() {
        let store: OutputStore = self.server.outputStore
        if let registry = self.server.currentView?.registry { store.removeOutdated(in: registry) }
        for id in self.outboxes.keys { self.outboxes[id]?.keep(where: store.isOwn) }
    }

    /// How long another server has to answer, and how many rounds to skip after a failure.
    private static let reportTimeout = Nanoseconds.seconds(2)
    private static let roundsAfterFailure = 5

    /// Closes connections to servers that have left or moved. Otherwise they would retry forever.
    private mutating func closeUnused(_ others: Set<NodeID>) {
        let used = Set(
            others.compactMap { self.server.address(of: $0) }.compactMap { try? PeerAddress($0).description })
        self.unused = Dictionary(
            uniqueKeysWithValues: self.server.pool.addresses.filter { !used.contains($0) }.map {
                ($0, self.unused[$0, default: 0] + 1)
            })
        // A server that is joining, or that this server asks to be added, is not a member yet.
        for (address, rounds) in self.unused where rounds > 300 { self.server.pool.close(address) }
    }

    /// Sends to all servers in parallel. A silent one delays the others by its timeout, but only occasionally.
    private mutating func passAll() async {
        var due: [(NodeID, Outbox)] = []
        for id in self.outboxes.keys.sorted()
        where self.outboxes[id]?.isTime(hasOutputs: self.server.outputStore.hasOwn) == true {
            if let outbox = self.outboxes[id] { due.append((id, outbox)) }
        }
        if due.isEmpty { return }
        let told = await withTaskGroup(of: (NodeID, Outbox).self) { [self] group in
            for (id, outbox) in due { group.addTask { (id, await self.pass(outbox, to: id)) } }
            return await group.reduce(into: []) { $0.append($1) }
        }
        for (id, outbox) in told { self.outboxes[id] = outbox }
    }

    /// Returns what remains to be sent.
    private func pass(_ outbox: Outbox, to id: NodeID) async -> Outbox {
        var outbox = outbox
        var keys = outbox.take()[...]
        repeat {
            let sent = keys
            var request = PeerRequest()
            request.outputs.outputs = self.server.outputStore.report(&keys)
            guard let address = self.server.address(of: id),
                let response = await self.server.pool.ask(request, of: address, timeout: Self.reportTimeout),
                case .outputs(let noted) = response.kind
            else {
                outbox.failed(sent, rest: Self.roundsAfterFailure)
                return outbox
            }
            if outbox.isNews(to: noted.life) { outbox.add(self.server.outputStore.own) }
        } while !keys.isEmpty && !Task.isCancelled
        return outbox
    }
}
