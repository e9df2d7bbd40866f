import AgentConfig
import ClusterAPI
import LocalAgent
import Logging
import NIOPosix
import Synchronization

/// Reads the configuration again, and passes it to the parts. One reload runs at a time, so that an older version of a file is
/// never applied last.
final class Reloader: Sendable {
    private let node: NodeContext
    private let assembly: NodeAssembly
    private let requests: SharedRequests<Result<ReloadOutcome, LocalAgentError>>
    private let read: @Sendable () throws -> AgentConfiguration
    private let automatic: AutomaticReloads
    private let serving: BackgroundTask = .init()
    private let watching: BackgroundTask = .init()
    /// Why the last reload failed. Nil after a good one.
    private let failure: Mutex<String?> = Mutex(nil)
    private let applied: Mutex<AgentConfiguration>

    init(
        _ node: NodeContext, _ assembly: NodeAssembly, requests: SharedRequests<Result<ReloadOutcome, LocalAgentError>>,
        read: @escaping @Sendable () throws -> AgentConfiguration
    ) {
        self.node = node
        self.assembly = assembly
        self.requests = requests
        self.read = read
        self.automatic = AutomaticReloads(node.configuration.watchedFiles)
        self.applied = Mutex(node.configuration)
    }

    /// The configuration of the last good reload, or of the start.
    var latest: AgentConfiguration { self.applied.withLock { $0 } }

    func start() {
        self.serving.start {
            await self.requests.serve {
                do throws(LocalAgentError) { return .success(try await self.apply()) } catch { return .failure(error) }
            }
        }
        self.watching.start { try? await self.automatic.watch { await self.reload(isAutomatic: true) } }
    }

    /// Cancels a reload that has begun, and waits for it.
    func stop() async {
        self.watching.cancel()
        self.requests.close()
        await self.serving.cancelAndWait()
        await self.watching.wait()
    }

    /// Handles SIGHUP and changed files. If the new configuration has an error, that is logged and the old one stays.
    /// - Parameter isAutomatic: true to log no error that the last reload had too.
    func reload(isAutomatic: Bool = false) async {
        guard case .failure(let error)? = await self.requests.ask() else { return }
        let reason: String = if case .failed(let text) = error { text } else { "\(error)" }
        let isKnown: Bool = self.failure.withLock { exchange(&$0, with: reason) } == reason
        if isAutomatic, isKnown || Task.isCancelled { return }
        self.node.logger.error(
            "the new configuration has an error: the old one stays in use", metadata: ["reason": "\(reason)"])
    }

    private func apply() async throws(LocalAgentError) -> ReloadOutcome {
        ServiceManager.shared.beginReload()
        defer { ServiceManager.shared.endReload() }
        let (new, steps): (AgentConfiguration, [ReloadStep])
        do {
            (new, steps) = try await NIOThreadPool.singleton.runIfActive {
                let new: AgentConfiguration = try self.read()
                self.automatic.update(new.watchedFiles)
                return (new, try self.assembly.parts.compactMap { try $0.prepareReload(to: new) })
            }
        } catch {
            throw .failed("\(error)")
        }
        // The registrations come first, because only they can still be refused. They may need the new tokens.
        let undo = self.assembly.slots.configure(new.accessTokens)
        do {
            try await self.assembly.local.setConfigured(
                services: new.serviceDefinitions, checks: new.checkDefinitions, places: new.servicePlaces)
        } catch {
            undo()
            throw .failed(new.reason(for: error))
        }
        let logger: Logger = self.node.logger
        AgentAccess.warn(of: self.assembly.slots, logger)
        AgentLog.level = new.logLevel.level
        for step in steps { await step() }
        self.failure.withLock { $0 = nil }
        let known: Set<String> = Set(self.latest.warnings)
        self.applied.withLock { $0 = new }
        for warning in new.warnings { logger.warning("\(warning)") }
        let waiting: [String] = self.node.configuration.keysThatNeedRestart(for: new)
        for key in waiting { logger.warning("\(key) was changed: restart the agent to apply this") }
        logger.info(
            "the configuration was reloaded",
            metadata: [
                "services": "\(new.serviceDefinitions.count)", "checks": "\(new.checkDefinitions.count)",
                "watches": "\(new.watches.count)",
            ])
        return ReloadOutcome(needsRestart: waiting, warnings: new.warnings.filter { !known.contains($0) })
    }
}
