import AgentConfig
import AgentLink
import Diagnosis
import Files
import FoundationEssentials
import Glibc
import Logging
import NIOCore
import NIOPosix
import Processes
import Synchronization
import Units

/// The reason why an agent did not start or did not stop properly. The text is for the operator.
public struct AgentFailure: Error, Sendable, CustomStringConvertible {
    public var description: String
    init(_ description: String) { self.description = description }
}

/// Runs a server or a client agent in this process until SIGTERM, SIGINT, or a leave request over the API. Throws when
/// the agent can't start. A later fatal error is logged and ends the process with exit code 1.
///
/// - Parameter reload: reads the configuration again, for SIGHUP and for the API. `docs/reference/configuration.md` shows which
///   keys a reload applies.
public func runAgent(
    _ configuration: AgentConfiguration,
    reload: (@Sendable () throws -> AgentConfiguration)? = nil
) async throws {
    // The caller's process may go on. This is undone last, because the other cleanups wait for the disk, too.
    let stopDeadline: Mutex<StopDeadline?> = Mutex(nil)
    defer { stopDeadline.withLock({ $0 })?.cancel() }
    raiseFileLimit()
    AgentLog.level = configuration.logLevel.level
    let isJSON = configuration.logJSON
    let outputs: LogOutputs = try LogOutputs(configuration)
    defer { outputs.close() }
    let logger = Logger(label: "agent") { AgentLog(label: $0, isJSON: isJSON, outputs: outputs) }
    ServiceManager.shared.begin(logger)
    let temporary = configuration.development && configuration.dataDirectory.isEmpty ? try TemporaryDirectory() : nil
    var configuration = configuration
    if let temporary { configuration.dataDirectory = temporary.path }
    defer { temporary?.remove() }

    // This must come before the first use of the shared group, because the group keeps its number of threads.
    NIOSingletons.groupLoopCountSuggestion = configuration.performance.eventLoops
    let started: Mutex<AgentConfiguration> = Mutex(configuration)
    // The deadline counts from the request, which may have to wait for a start or a reload.
    let requests = LifecycleRequests {
        let deadline = StopDeadline(started.withLock { $0 }, logger, outputs)
        stopDeadline.withLock { $0 = deadline }
    }
    let signals = Signals(configuration, to: requests)
    defer { signals.stop() }
    let reaping: Task<Void, Never> = Task {
        while getpid() == 1, (try? await Task.sleep(for: .milliseconds(250))) != nil { Orphans.collect() }
    }
    defer { reaping.cancel() }
    let isServer: Bool = configuration.server
    let releasing: Task<Void, Never> = Task { await HeapPages.releaseAfterPeaks(isServer: isServer) }
    defer { releasing.cancel() }
    let pidFile = Mutex<PIDFile?>(nil)
    defer { pidFile.withLock({ $0 })?.remove() }
    func start(_ configuration: AgentConfiguration, after former: RunningAgent? = nil) async throws -> RunningAgent {
        try await RunningAgent.start(
            configuration, after: former, group: MultiThreadedEventLoopGroup.singleton, logger: logger,
            fatal: { reason in
                logger.critical("\(reason)")
                pidFile.withLock({ $0 })?.remove()
                outputs.close()
                _exit(1)
            },
            reload: reload ?? { throw AgentFailure("this agent can't reload its configuration") },
            end: { requests.yield($0) })
    }
    func stop(_ agent: RunningAgent) async {
        let deadline = StopDeadline(agent.node.configuration, logger, outputs)
        await agent.stop(leaving: false)
        deadline.cancel()
    }
    var agent = try await start(configuration)
    do {
        // The PID file is written only after the start. Before, it may still belong to an agent that runs on the same
        // data directory.
        let written = try configuration.pidFile.map { try PIDFile($0) }
        pidFile.withLock { $0 = written }
    } catch {
        await stop(agent)
        throw error
    }
    let secondTry: Task<Void, Never>? = retryIfRefusedAsCopy(agent, requests)
    defer { secondTry?.cancel() }
    while let ending = await requests.next() {
        switch ending {
        case .reload:
            outputs.openAgain()
            await agent.reloader.reload()
        case .restart:
            logger.info("stopping, to start again in this process")
            await stop(agent)
            var latest = agent.reloader.latest
            latest.dataDirectory = configuration.dataDirectory
            started.withLock { [latest] in $0 = latest }
            agent = try await start(latest, after: agent)
        case .stop(let leaving):
            ServiceManager.shared.stop()
            logger.info(leaving ? "leaving the cluster and stopping" : "stopping")
            await agent.stop(leaving: leaving)
            logger.info("stopped")
            return
        }
    }
}

/// In a move, the new machine may start shortly before the old one stops. So a refused client agent starts once more.
///
/// Further tries would let a clone take over at some restart of its original. A server gets none: its copy may lack entries that
/// the original has acknowledged.
private func retryIfRefusedAsCopy(_ agent: RunningAgent, _ requests: LifecycleRequests) -> Task<Void, Never>? {
    guard case .agent(let link) = agent.node.role else { return nil }
    return Task {
        guard (try? await Task.sleep(nanoseconds: 30_000_000_000)) != nil else { return }
        if link.exclusion?.code == "node-copied" { requests.yield(.restart) }
    }
}

/// Raises the limit for open files and connections to the system's hard limit. The default soft limit, usually 1,024,
/// exists for programs that call `select`, and external clients could use it up.
private func raiseFileLimit() {
    let files = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    var limit = rlimit()
    guard getrlimit(files, &limit) == 0, limit.rlim_cur < limit.rlim_max else { return }
    limit.rlim_cur = limit.rlim_max
    _ = setrlimit(files, &limit)
}

/// A request to stop the agent or to reload its configuration.
public enum Ending: Sendable {
    case reload
    /// A server asks for this when its log is to be replaced, and a client agent that may have moved.
    case restart
    case stop(leaving: Bool)
}

/// The requests to stop or reload that are not handled yet. Several reloads count as one, and a stop is never delayed
/// by queued reloads.
public final class LifecycleRequests: Sendable {
    private struct State {
        var reloads = false
        var restarts = false
        var stop: Ending?
    }

    private let state = Mutex(State())
    private let wake = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    private let onFirstStop: @Sendable () -> Void

    public init(onFirstStop: @escaping @Sendable () -> Void = {}) { self.onFirstStop = onFirstStop }

    var isStopping: Bool { self.state.withLock { $0.stop != nil } }

    public func yield(_ ending: Ending) {
        self.state.withLock { state in
            switch ending {
            case .reload: state.reloads = true
            case .restart: state.restarts = true
            case .stop:
                if state.stop != nil { return }
                state.stop = ending
                self.onFirstStop()
            }
        }
        self.wake.continuation.yield()
    }

    /// Returns a stop before a reload. Only one task may call this at a time. Nil when that task is cancelled.
    public func next() async -> Ending? {
        var turns = self.wake.stream.makeAsyncIterator()
        while true {
            let found = self.state.withLock { state -> Ending? in
                if let stop = state.stop { return stop }
                if exchange(&state.restarts, with: false) { return .restart }
                defer { state.reloads = false }
                return state.reloads ? .reload : nil
            }
            if let found { return found }
            if await turns.next() == nil { return nil }
        }
    }
}

/// The temporary data directory for `-dev`. It is deleted when the agent stops.
struct TemporaryDirectory: Sendable {
    let path: String

    init() throws {
        let base = getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
        var template = Array("\(base)/serai-dev-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw AgentFailure("no temporary directory in \(base): \(systemReason())")
        }
        self.path = String(decoding: template.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    func remove() {
        try? FileManager.default.removeItem(atPath: self.path)
    }
}
