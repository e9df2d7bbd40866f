import AccessPolicy
import AgentConfig
import AgentLink
import Certificates
import ClusterAPI
import Files
import FoundationEssentials
import LocalAgent
import Logging
import NodeParts
import Registry
import Server
import Synchronization
import Units

/// Collects which rights are used on this node. A client agent reports them to its server. A server keeps the last day
/// of itself and its agents, also in a file, and tells the other servers when tokens were used.
final class AccessUseReporter: NodePart {
    private let uses: AccessUses
    private let agent: LocalAgent
    private let callers: any CallerDirectory
    private let role: NodeRole
    private let path: String
    private let logger: Logger
    /// Writes the file. Nil on a client agent.
    private let files: BlockingThread?
    private let task: BackgroundTask = .init()
    /// The registrations that were there the last time.
    private let noted = Mutex<Set<[String]>>([])
    /// What no server has taken yet.
    private let waiting = Mutex(AccessUseReport())
    /// The size of the record in the file.
    private let savedSize: Atomic<Int>

    private static let interval = Nanoseconds.seconds(10)
    /// The periods, in intervals: for the report of an agent that has nothing to tell, for the file of a server, and
    /// for what happens rarely.
    private static let (quiet, saving, rare) = (6, 30, 360)
    private static let mostWaiting = 16_384

    private static func path(_ node: NodeContext) -> String { "\(node.configuration.dataDirectory)/used-rights.json" }

    /// On a server, the record begins with the contents of its file. This call blocks.
    static func storedUses(_ node: NodeContext) -> AccessUses {
        let name: String = node.role.cluster.identity.nodeName
        guard case .server = node.role else { return AccessUses(node: name) }
        let store = AccessUseStore(at: Self.now)
        do throws(FileFailure) {
            guard let report = AccessUseReport(bytes: try OpenFile(reading: self.path(node)).readToEnd()) else {
                throw FileFailure(contentOf: self.path(node), "it is damaged")
            }
            store.restore(report, at: Self.now)
        } catch {
            node.logger.log(
                level: error.isMissing ? .trace : .warning,
                "can't read the file with the used permissions: starting with an empty one",
                metadata: ["file": "\(self.path(node))", "reason": "\(error.reason)"])
        }
        return AccessUses(node: name, store: store)
    }

    init(_ node: NodeContext, _ uses: AccessUses, agent: LocalAgent, callers: any CallerDirectory) {
        self.uses = uses
        self.agent = agent
        self.callers = callers
        self.role = node.role
        self.logger = node.logger
        self.path = Self.path(node)
        self.savedSize = Atomic(uses.store?.size ?? 0)
        self.files = node.role.server.map { _ in BlockingThread(name: "serai-rights") }
    }

    private static var now: UInt64 { SystemClock.wallTime() / 1_000_000_000 }

    func start() {
        self.task.start {
            for round in 0... {
                await self.work(in: round)
                do { try await Task.sleep(nanoseconds: Self.interval.rawValue) } catch { return }
            }
        }
    }

    /// Reports or saves what was used until now.
    func stop(_ stage: StopStage) async {
        guard stage == .work else { return }
        await self.task.cancelAndWait()
        switch self.role {
        case .server: await self.save()
        case .agent(let link): await self.report(to: link)
        }
        self.files?.close()
    }

    private func work(in round: Int) async {
        switch self.role {
        case .server(let server):
            self.uses.enter(at: Self.now)
            let hasShrunk: Bool = await self.tidy(server, in: round)
            if hasShrunk || round % Self.saving == Self.saving - 1 { await self.save() }
            if round % Self.rare == Self.rare - 1 { await self.share(through: server) }
        case .agent(let link):
            // Servers take a node for silent after ten minutes.
            let isDue: Bool = round.isMultiple(of: Self.quiet * Int(link.intervalFactor))
            await self.noteRegistrations(of: self.agent, self.callers, evenOld: isDue)
            self.hold(self.uses.collect(at: Self.now))
            if round.isMultiple(of: Int(link.intervalFactor)) { await self.report(to: link, evenNothing: isDue) }
        }
    }

    // MARK: - Client agents

    /// - Parameter evenOld: true to note all. A service may stay registered for months without a word to the catalog.
    private func noteRegistrations(of agent: LocalAgent, _ callers: any CallerDirectory, evenOld: Bool) async {
        let registrations = await agent.registrations()
        let known = Set(registrations.map { [$0.id, $0.token] + $0.services })
        let noted = self.noted.withLock { noted in
            defer { noted = known }
            return noted
        }
        for registration in registrations {
            if !evenOld, noted.contains([registration.id, registration.token] + registration.services) { continue }
            guard let caller = try? await callers.find(registration.token) else { continue }
            for service in registration.services where caller.permits(.write(.service, service)) {
                self.uses.note(.write(.service, service), by: caller, .registration)
            }
        }
    }

    private func report(to link: AgentLink, evenNothing: Bool = false) async {
        let news = self.uses.collect(at: Self.now)
        let report = self.waiting.withLock { waiting in
            defer { waiting = AccessUseReport() }
            waiting.uses += news.uses
            waiting.lost += news.lost
            return waiting
        }
        if report.uses.isEmpty, report.lost == 0, !evenNothing { return }
        if await !link.send(.accessUses(report)) { self.hold(report) }
    }

    private func hold(_ report: AccessUseReport) {
        self.waiting.withLock { waiting in
            let kept = report.uses.prefix(max(0, Self.mostWaiting - waiting.uses.count))
            waiting.uses += kept
            waiting.lost += report.lost + report.uses[kept.endIndex...].reduce(0) { $0 + $1.count }
        }
    }

    // MARK: - Servers

    /// - Returns: true once a minute if the file has a third more than the record.
    private func tidy(_ server: Server, in round: Int) async -> Bool {
        guard let store = self.uses.store else { return false }
        if let registry = server.currentView?.registry {
            await store.forgetDeletedTokens(in: registry) {
                try? await server.view(.default, timeout: .seconds(2)).registry
            }
        }
        guard round % Self.quiet == Self.quiet - 1 else { return false }
        store.forget(before: Self.now)
        return store.size * 4 < self.savedSize.load(ordering: .relaxed) * 3
    }

    private func save() async {
        guard let store = self.uses.store, let files = self.files else { return }
        self.uses.enter(at: Self.now)
        self.savedSize.store(store.size, ordering: .relaxed)
        do {
            try await files.run { [path = self.path] in try SecretFile.write(store.stored.bytes, to: path) }
        } catch {
            self.logger.warning("can't save the used permissions", metadata: ["reason": "\(error)"])
        }
    }

    /// Each server knows the last uses of all tokens, so none is lost with a server.
    private func share(through server: Server) async {
        for part in self.uses.store?.tokens.parts ?? [] {
            var report: AccessUseReport = .init()
            report.tokens = part
            await server.share(.accessUses(report))
        }
    }
}
