import AgentConfig
import AgentLink
import Backups
import ClusterAPI
import Diagnosis
import Doctor
import LocalAgent
import MeshCA
import MeshRoutes
import Server
import Synchronization

extension Server: ExaminedServer {}
extension AgentLink: ServerCalling {}

/// Connects `serai doctor` with the parts of this node.
final class AgentDoctor: Sendable {
    let gatherer: Gatherer
    private let work: @Sendable () async -> Void
    private let run: Mutex<Task<Void, Never>?> = Mutex(nil)

    /// - Parameter mesh: must have its CA and its certificates already.
    init(
        _ role: ProcessControl.Role, _ configuration: AgentConfiguration, local: LocalAgent, mesh: MeshParts,
        callers: any CallerDirectory, backups: BackupScheduler?
    ) {
        let access: MeshAPI = mesh.access
        let check: SelfCheck = SelfCheck(
            folder: configuration.dataDirectory, agent: local, proxies: { await mesh.proxies() },
            certificates: { await access.otherCertificates() + (access.credentials?.certificates() ?? []) })
        switch role {
        case .server(let server):
            // The rules of the server's features, one on each line.
            let checks: [Examiner.Check] = [
                { _ in Remarks(findings: server.keyFindings) },
                { _ in server.recoveryRemarks },
                { _ in backups?.status.remarks ?? Remarks() },
            ]
            let examiner: Examiner = Examiner(
                server, callers: callers, check: check, authority: access.authority, checks: checks)
            self.gatherer = Gatherer(server, check: check, examiner: examiner)
            self.work = { await examiner.run() }
        case .agent(let link):
            let sender: NoticeSender = NoticeSender(link, check: check, slots: callers.slots)
            link.observe { [weak sender] in sender?.handle($0) }
            self.gatherer = Gatherer(link, check: check, examiner: nil)
            self.work = { await sender.run() }
        }
    }

    func start() { self.run.withLock { $0 = Task { [work = self.work] in await work() } } }

    func stop() { self.run.withLock { $0 }?.cancel() }
}
