import AgentLink
import CallRecord
import Calls
import Certificates
import ClusterAPI
import FoundationEssentials
import LocalAgent
import Logging
import Protocol
import Server
import Units

/// Passes the calls that this node's proxies count to the leader. On a server, it also runs the record.
final class CallReporter: NodePart {
    let tally = CallTally()
    /// Nil on a client agent.
    let keeper: CallKeeper?
    private let role: NodeRole
    private let refusals: LastingFailure
    private let task: BackgroundTask = .init()

    init(_ node: NodeContext, keeper: CallKeeper?) {
        (self.role, self.keeper) = (node.role, keeper)
        self.refusals = LastingFailure(
            "the servers refuse this agent's reports: the record of calls lacks its proxies", logger: node.logger)
    }

    func start() {
        self.task.start {
            async let _ = self.keeper?.run()
            for round in UInt64.zero... {
                do { try await Task.sleep(for: .seconds(5)) } catch { return }
                if round.isMultiple(of: 2) || self.tally.hasFailures { await self.tally.report(by: self.send) }
            }
        }
    }

    func metrics() async -> [Metric] { self.tally.metrics + (await self.keeper?.metrics ?? []) }

    func stop(_ stage: StopStage) async {
        guard stage == .work else { return }
        await self.task.cancelAndWait()
        await self.tally.report(isLast: true, by: self.send)
        await self.keeper?.save()
    }

    private func send(_ report: CallReport) async -> CallReport.Receipt? {
        guard case .agent(let link) = self.role else {
            return await self.keeper?.take(report, of: self.role.cluster.identity.nodeName)
        }
        let request: PeerHTTPRequest = .init("PUT", NodePath.calls.description, body: MeshWire.encode(report))
        // The tally keeps what has no receipt, and the record names this node's proxies meanwhile.
        guard !link.isAway, let answer = try? await link.forward(request, timeout: .seconds(3)) else { return nil }
        self.refusals.note(answer)
        return answer.status == 200 ? MeshWire.decode(CallReport.Receipt.self, answer.body) : nil
    }
}
