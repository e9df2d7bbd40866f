import Certificates
import FoundationEssentials
import Protocol
import Registry
import Units

/// What a server makes of an agent's report on its `RemovalOrder`s.
public struct RemovalExchange: Sendable {
    /// The orders that the agent has still to obey.
    public private(set) var open: [RemovalOrder] = []
    /// These store the outcomes, and delete the orders that are over.
    public private(set) var commands: [LogCommand] = []

    /// No sender waits this long.
    private static let longestWait: Nanoseconds = .seconds(15)

    /// - Parameter now: nanoseconds since 1970.
    public init(_ reported: [RemovalOrder], by node: String, in registry: Registry, now: UInt64) {
        var over: [(name: String, modifyIndex: UInt64)] = []
        for document in RemovalOrder.documents(on: node, in: registry) {
            // The agent may have obeyed an order from a backup long ago, and have a new instance with this id.
            guard var order = RemovalOrder(document), document.modifyIndex > registry.restoreIndex else {
                over.append((document.name, document.modifyIndex))
                continue
            }
            let age: UInt64 = now - min(now, order.time)
            let hasSender: Bool = order.isAwaited && age < Self.longestWait.rawValue
            if order.outcome != nil {
                if !hasSender { over.append((document.name, document.modifyIndex)) }
            } else if let outcome = reported.first(where: { $0.time == order.time && $0.id == order.id })?.outcome {
                order.outcome = outcome
                if order.isAwaited {
                    self.commands.append(DocumentStore.replacing(document, by: order.document(on: node)))
                } else {
                    over.append((document.name, document.modifyIndex))
                }
            } else {
                // While the sender waits, no registration counts as later. So the servers' clocks may differ.
                order.age = hasSender ? 0 : age
                self.open.append(order)
            }
        }
        self.commands += DocumentStore.deletion(of: RemovalOrder.kind, over).batch.commands
    }
}

extension NodeAPI {
    /// Reports the outcomes of orders, and returns the open ones. A client agent can ask only for its own node.
    public func openRemovals(reporting reported: [RemovalOrder], of node: String) async throws(ClusterError)
        -> [RemovalOrder]
    {
        let timeout: Nanoseconds = .seconds(5)
        switch self.answerer {
        case .here(let server):
            let registry: Registry = try await server.view(.default, timeout: timeout).registry
            let exchange = RemovalExchange(reported, by: node, in: registry, now: SystemClock.wallTime())
            if !exchange.commands.isEmpty {
                var command = LogCommand()
                command.batch.commands = exchange.commands
                _ = try await server.propose(command, identity: node, timeout: timeout)
            }
            return exchange.open
        case .elsewhere(let forwarder):
            let request = PeerHTTPRequest("PUT", NodePath.removals.description, body: MeshWire.encode(reported))
            let response: PeerHTTPResponse = try await forwarder.forward(request, retry: .read, timeout: timeout)
            guard response.status == 200, let open = MeshWire.decode([RemovalOrder].self, response.body) else {
                throw .refused(.unavailable, "the server has sent the status \(response.status), and no orders")
            }
            return open
        }
    }
}
