import ClusterAPI
import Logging

extension LocalAgent {
    /// Obeys the `RemovalOrder`s of this node. After a failure they stay, so the next call tries again.
    public func obeyRemovals() async {
        let task: Task<Void, Never> = self.removing ?? Task { await self.exchangeRemovals() }
        self.removing = task
        await task.value
    }

    private func exchangeRemovals() async {
        defer { self.removing = nil }
        let node: String = self.settings.nodeName
        do {
            // The outcomes stay until a server has them. An order that is obeyed twice could remove a later registration.
            repeat {
                let orders: [RemovalOrder] = try await self.cluster.openRemovals(reporting: self.obeyedOrders, of: node)
                self.obeyedOrders = []
                for var order in orders.prefix(RemovalOrder.mostPerNode) {
                    order.outcome = try await self.outcome(of: order)
                    self.obeyedOrders.append(order)
                }
            } while !self.obeyedOrders.isEmpty
            self.ordersFail = false
        } catch {
            guard !exchange(&self.ordersFail, with: true), !Task.isCancelled else { return }
            self.logger.warning("a removal from another node has to wait", metadata: ["reason": "\(error)"])
        }
    }

    private func outcome(of order: RemovalOrder) async throws(LocalAgentError) -> RemovalOrder.Outcome {
        do throws(LocalAgentError) {
            try await self.call { $0.obey(order, token: $1, at: $2) }
            self.logger.info("a user has removed a service for good", metadata: ["service": "\(order.id)"])
            return .removed
        } catch {
            switch error {
            case .unknownService: return .unknown
            case .failed(let reason) where order.isAwaited, .invalid(let reason), .denied(let reason):
                self.logger.log(
                    level: order.isAwaited ? .info : .warning, "a service stays in spite of its removal",
                    metadata: ["service": "\(order.id)", "reason": "\(reason)"])
                return .refused(reason: reason)
            case .failed, .overloaded, .unknownCheck, .notTTL, .serviceOfCheckMissing, .unknownMember: throw error
            }
        }
    }
}
