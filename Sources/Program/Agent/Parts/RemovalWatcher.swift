import AgentLink
import ClusterAPI
import LocalAgent
import Registry
import Server

/// Tells the local agent when the cluster has a `RemovalOrder` for this node.
struct RemovalWatcher: Sendable {
    let agent: LocalAgent

    /// Runs until cancelled.
    func run(as role: NodeRole) async {
        switch role {
        case .server(let server):
            let node: String = server.identity.nodeName
            while (try? await EverySecond.shared.next()) != nil {
                let isIdle: Bool? = server.currentView?.reading { RemovalOrder.documents(on: node, in: $0).isEmpty }
                if isIdle == false { await self.agent.obeyRemovals() }
            }
        case .agent(let link):
            let (news, continuation): (AsyncStream<Void>, AsyncStream<Void>.Continuation) =
                AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
            link.observe { [weak link] event in
                if case .renewed = event, link?.hasRemovals == true { continuation.yield() }
            }
            for await _ in news { await self.agent.obeyRemovals() }
        }
    }
}
