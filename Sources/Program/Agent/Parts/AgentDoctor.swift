import AgentConfig
import AgentLink
import Authentication
import Backups
import CallRecord
import Calls
import ClusterAPI
import Diagnosis
import Doctor
import Fairness
import LocalAgent
import MeshCA
import Migration
import Server
import Units

extension Server: ExaminedServer {}
extension AgentLink: ServerCalling {}

/// Connects `serai doctor` with the parts of this node.
struct AgentDoctor: Sendable {
    let gatherer: Gatherer
    /// Runs until cancelled.
    let work: @Sendable () async -> Void

    init(
        _ node: NodeContext, local: LocalAgent, mesh: NodeMesh, callers: any CallerDirectory, backups: BackupScheduler?,
        migration: ServerMigration?
    ) {
        let check: SelfCheck = .init(
            folder: node.configuration.dataDirectory, agent: local, proxies: { await mesh.proxies() },
            certificates: { await mesh.otherCertificates() + mesh.certificates.manager.certificates() },
            others: {
                await Self.slowedCallers(node.accounts, callers) + Self.rollback(seenBy: node.role)
                    + Self.plainConnections(mesh.reporter.tally, local)
            })
        switch node.role {
        case .server(let server):
            // The rules of the server's features, one on each line.
            let checks: [Examiner.Check] = [
                { _ in Remarks(findings: server.keyFindings) },
                { _ in server.recoveryRemarks },
                { _ in server.identityRemarks },
                { _ in server.copyRemarks },
                { server.joinTokenRemarks(in: $0, folder: node.configuration.dataDirectory) },
                { _ in server.datacenters?.statuses.remarks ?? Remarks() },
                { _ in server.currentView.flatMap { server.peerings?.remarks(in: $0.registry) } ?? Remarks()
                },
                { _ in migration?.remarks ?? Remarks() },
                { _ in backups?.status.remarks ?? Remarks() },
                { _ in Self.remarks(onSilentProxies: await mesh.calls?.silentCount ?? 0) },
                {
                    Remarks(
                        findings: $0.flatMap { (callers as? ServerCallers)?.crowdedMethods(in: $0) }?.map(\.finding)
                            ?? [])
                },
            ]
            let examiner: Examiner = .init(
                server, callers: callers, check: check, authority: mesh.authority, checks: checks,
                failingCalls: { await mesh.calls?.failing ?? [] })
            self.gatherer = Gatherer(server, check: check, examiner: examiner)
            self.work = { await examiner.run() }
        case .agent(let link):
            let sender: NoticeSender = .init(link, check: check, slots: callers.slots)
            link.observe { [weak sender] in sender?.handle($0) }
            self.gatherer = Gatherer(link, check: check, examiner: nil)
            self.work = { await sender.run() }
        }
    }

    private static func plainConnections(_ tally: CallTally, _ agent: LocalAgent) async -> [Trouble] {
        var troubles: [Trouble] = []
        for name in tally.plainDestinations {
            let checks: String = await agent.directChecks(ofService: name).prefix(3).joined(separator: ", ")
            let own: String = checks.isEmpty ? "" : ", and has checks that are not exposed: \(checks)"
            troubles.append(
                Trouble(.plainConnections, name, "\(name) had some in the last 5 minutes\(own)", services: [name]))
        }
        return troubles
    }

    /// It has no names, because the token may lack the right to read them.
    private static func remarks(onSilentProxies count: Int) -> Remarks {
        guard count > 0 else { return Remarks() }
        let who: String = count == 1 ? "One proxy does not report its" : "\(count) proxies don't report their"
        return Remarks(news: ["\(who) calls, so failures may go unnoticed: see serai connect calls."])
    }

    private static func rollback(seenBy role: NodeRole) -> [Trouble] {
        guard case .agent(let link) = role, let (from, to) = link.rollback else { return [] }
        return [Trouble(.serversWentBack, "", "their log has gone back from entry \(from) to \(to), without a restore")]
    }

    private static func slowedCallers(_ accounts: Accounts, _ callers: any CallerDirectory) async -> [Trouble] {
        var troubles: [Trouble] = []
        for (account, limit) in accounts.slowed(at: SystemClock.now()).prefix(3) {
            let (accessor, label): (String, String) = await account.credential.names(by: callers)
            var who: String = accessor.isEmpty ? "a client with \(label)" : "token \(accessor)"
            if !account.address.isEmpty { who += " at \(account.address)" }
            if !account.node.isEmpty { who += " through \(account.node)" }
            let what: String =
                limit == .rate
                ? "is refused, because all callers together exceed limits.request_limits or limits.rpc_rate"
                : "has used up its share of \(limit.rawValue)"
            troubles.append(Trouble(.callerSlowed, account.node, "\(who) \(what)"))
        }
        return troubles
    }
}
