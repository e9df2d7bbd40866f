import ClusterAPI
import Protocol
import Registry
import Testing
import Units

struct RemovalExchangeTests {
    private let second: UInt64 = 1_000_000_000

    private func registry(with order: RemovalOrder, on node: String = "a") -> Registry {
        var (registry, document) = (Registry(), order.document(on: node))
        document.modifyIndex = 5
        registry.load(document)
        return registry
    }

    @Test func anAgentGetsAndEndsOnlyItsOwnOrders() {
        var order = RemovalOrder(id: "web", service: "web", time: 1, isAwaited: false)
        let registry = self.registry(with: order, on: "a/b")
        #expect(RemovalExchange([], by: "A/B", in: registry, now: 1).open.count == 1)
        order.outcome = .removed
        let other = RemovalExchange([order], by: "a", in: registry, now: 1)
        #expect(other.open.isEmpty && other.commands.isEmpty)
    }

    @Test(arguments: [false, true]) func anOutcomeIsKeptOnlyForASenderThatWaits(isAwaited: Bool) {
        var order = RemovalOrder(id: "web", service: "web", time: 0, isAwaited: isAwaited)
        let registry = self.registry(with: order)
        #expect(RemovalExchange([], by: "a", in: registry, now: 9).open.map(\.age) == [isAwaited ? 0 : 9])
        order.outcome = .removed
        let done = RemovalExchange([order], by: "a", in: registry, now: 9)
        #expect(done.open.isEmpty && done.commands.map(\.documentPut.kind) == [isAwaited ? RemovalOrder.kind : ""])
        let late = RemovalExchange([], by: "a", in: self.registry(with: order), now: 61 * self.second)
        #expect(late.open.isEmpty && late.commands.map(\.documentDelete.kind) == [RemovalOrder.kind])
    }

    @Test func theOutcomeOfAnEarlierOrderEndsNoLaterOne() {
        var order = RemovalOrder(id: "web", service: "web", time: 2, isAwaited: true)
        let registry = self.registry(with: order)
        (order.time, order.outcome) = (1, .removed)
        #expect(RemovalExchange([order], by: "a", in: registry, now: 3).open.count == 1)
    }
}
