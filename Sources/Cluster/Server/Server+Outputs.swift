import Certificates
import ClusterAPI
import NodeParts
import Protocol
import Raft
import Registry
import Synchronization
import Transport
import Units

// Outputs of checks that changed without a change of status. An agent sends them to its server, which forwards them to
// the other servers. They never go through the log.
extension Server {
    public var outputs: OutputStore? { self.outputStore }

    /// Stores the outputs of this server's own checks.
    public func report(outputs: [PeerCheckOutput]) async throws(ClusterError) -> PeerOutputsNoted {
        let registry = self.loop.published.withLock { $0.registry }
        var noted = PeerOutputsNoted()
        noted.life = self.outputStore.life
        noted.behind = self.outputStore.store(outputs, ofNode: self.identity.nodeName, in: registry)
        return noted
    }

    func note(_ report: PeerOutputReport, from peer: NodeIdentity) -> PeerResponse {
        let registry = self.loop.published.withLock { $0.registry }
        var response = PeerResponse()
        response.outputs.life = self.outputStore.life
        if peer.role == .server {
            self.outputStore.store(passedOn: report.outputs, in: registry)
            return response
        }
        guard Self.concernsOwnNode(report, of: peer, in: registry) else {
            return .failure(403, "an agent may report only the outputs of its own node's checks")
        }
        response.outputs.behind = self.outputStore.store(report.outputs, ofNode: peer.name, in: registry)
        return response
    }

    /// True if the report concerns only the node's own name, and that name does not belong to an earlier incarnation of
    /// the node.
    public static func concernsOwnNode(
        _ report: PeerOutputReport, of peer: NodeIdentity, in registry: Registry
    ) -> Bool {
        let owner = registry.node(named: peer.name).value?.id ?? ""
        return (owner.isEmpty || owner == peer.nodeID.uuid) && report.outputs.allSatisfy { $0.node == peer.name }
    }

    // MARK: - Forwarding

    private typealias Outbox = OutputOutbox<OutputKey>

    /// How long another server has to answer, and how many rounds to skip after a failure.
    private static let reportTimeout = Nanoseconds.seconds(2)
    private static let roundsAfterFailure = 5

    /// About once a second, forwards the outputs that nodes reported to this server. Runs until cancelled.
    func passOutputs() async {
        var outboxes: [NodeID: Outbox] = [:]
        var unused: [String: Int] = [:]
        while !Task.isCancelled {
            do { try await EverySecond.shared.next() } catch { return }
            let news = self.outputStore.takeNews()
            let members = self.loop.published.withLock { $0.configuration.allMembers }
            let others = Set(members.map(\.id)).subtracting([self.nodeID])
            outboxes = outboxes.filter { others.contains($0.key) }
            for id in others { outboxes[id, default: Outbox()].add(news) }
            self.closeUnused(&unused, others)
            await self.pass(&outboxes)
        }
    }

    /// Closes connections to servers that have left or moved. Otherwise they would retry forever.
    /// - Parameter unused: for each address, the number of rounds in which no member had it.
    private func closeUnused(_ unused: inout [String: Int], _ others: Set<NodeID>) {
        let used = Set(others.compactMap { self.address(of: $0) }.compactMap { try? PeerAddress($0).description })
        unused = Dictionary(
            uniqueKeysWithValues: self.pool.addresses.filter { !used.contains($0) }.map {
                ($0, unused[$0, default: 0] + 1)
            })
        // A server that is joining, or that this server asks to be added, is not a member yet.
        for (address, rounds) in unused where rounds > 300 { self.pool.close(address) }
    }

    /// Sends to all servers in parallel. A silent one delays the others by its timeout, but only occasionally.
    private func pass(_ outboxes: inout [NodeID: Outbox]) async {
        var due: [(NodeID, Outbox)] = []
        for id in outboxes.keys.sorted() where outboxes[id]?.isTime(hasOutputs: self.outputStore.hasOwn) == true {
            if let outbox = outboxes[id] { due.append((id, outbox)) }
        }
        if due.isEmpty { return }
        let told = await withTaskGroup(of: (NodeID, Outbox).self) { group in
            for (id, outbox) in due { group.addTask { (id, await self.pass(outbox, to: id)) } }
            return await group.reduce(into: []) { $0.append($1) }
        }
        for (id, outbox) in told { outboxes[id] = outbox }
    }

    /// Returns what remains to be sent.
    private func pass(_ outbox: Outbox, to id: NodeID) async -> Outbox {
        var outbox = outbox
        var keys = outbox.take()[...]
        repeat {
            let sent = keys
            var request = PeerRequest()
            request.outputs.outputs = self.outputStore.report(&keys)
            guard let address = self.address(of: id),
                let response = await self.pool.ask(request, of: address, timeout: Self.reportTimeout),
                case .outputs(let noted) = response.kind
            else {
                // A server of an older version refuses these messages, and shows the outputs of the rows.
                outbox.failed(sent, rest: Self.roundsAfterFailure)
                return outbox
            }
            if outbox.isNews(to: noted.life) { outbox.add(self.outputStore.own) }
        } while !keys.isEmpty && !Task.isCancelled
        return outbox
    }
}
