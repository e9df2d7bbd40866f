import AgentLink
import ClusterAPI
import Dispatch
import Files
import Glibc
import LocalAgent
import Logging
import NIOCore
import Server
import Synchronization
import Units

/// Reports the state of this process to systemd with datagrams to the socket in `NOTIFY_SOCKET` (see `sd_notify(3)`). A
/// unit with `Type=notify` counts as started after `READY=1`. A unit with `WatchdogSec=` is killed when `WATCHDOG=1`
/// does not arrive in time. Without that variable, this class does nothing.
public final class ServiceManager: Sendable {
    /// The service manager that started this process. The first access must come before the agent starts any program,
    /// because it removes the variables that child processes would inherit.
    public static let shared = ServiceManager(takenFromEnvironment())

    /// The functions that get the agent's state.
    public struct Questions: Sendable {
        /// Returns a line for `systemctl status`. It returns only after every part of the agent has responded.
        public var look: @Sendable () async -> String
        public var progress: @Sendable () async -> Progress

        public init(
            look: @escaping @Sendable () async -> String, progress: @escaping @Sendable () async -> Progress
        ) {
            self.look = look
            self.progress = progress
        }
    }

    public enum Progress: Sendable {
        /// The node answers consistent reads, which see every earlier write.
        case serves
        /// There is a leader, but this node has not received all entries yet.
        case catchesUp
        /// No leader or no server can be reached. Other servers may have to start first.
        case waits
    }

    private enum Phase { case starting, serving, reloading, stopping }

    private struct State {
        var phase = Phase.starting
        /// The last text sent as `STATUS=`.
        var shown = ""
        var logger: Logger?
        var task: Task<Void, Never>?
    }

    private let socket: String?
    private let watchdog: Duration?
    private let timeLimit: Duration
    private let state = Mutex(State())
    /// Sends messages in the order of the events, outside the threads that serve requests.
    private let queue = DispatchQueue(label: "serai.notify")

    private static let variables = ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"]
    /// The time between two status checks, and between two messages that a long start continues.
    private static let interval = Duration.seconds(5)
    /// The maximum time for which a start is extended, so that systemd can end a start that hangs.
    private static let longestStart = Duration.seconds(3600)

    /// - Parameters:
    ///   - variables: the environment variables that systemd sets.
    ///   - timeLimit: how long a node without a leader counts as starting. It must be limited: the first of three
    ///     servers has to count as started before anybody starts the second.
    public init(_ variables: [String: String], timeLimit: Duration = .seconds(10)) {
        let socket = variables["NOTIFY_SOCKET"].flatMap { ["/", "@"].contains($0.first) ? $0 : nil }
        let isForUs = variables["WATCHDOG_PID"].map { $0 == "\(getpid())" } ?? true
        let time = variables["WATCHDOG_USEC"].flatMap { Int64($0) } ?? 0
        self.socket = socket
        self.watchdog = isForUs && time > 0 ? .microseconds(time) : nil
        self.timeLimit = timeLimit
    }

    /// Returns the variables that systemd has set for this process, and removes them from the environment so that child
    /// processes don't inherit them.
    public static func takenFromEnvironment() -> [String: String] {
        var found: [String: String] = [:]
        for name in self.variables {
            if let value = getenv(name) { found[name] = String(cString: value) }
            unsetenv(name)
        }
        return found
    }

    // MARK: - Events of the agent

    /// Call this when the start begins. A start may take longer than the unit allows, because a large state must be
    /// read first. Therefore this asks systemd for more time.
    public func begin(_ logger: Logger) {
        guard self.socket != nil else { return }
        self.state.withLock { $0.logger = logger }
        Task { [weak self] in
            let end = ContinuousClock.now + Self.longestStart
            while ContinuousClock.now < end, self?.extendStart() == true { try? await Task.sleep(for: Self.interval) }
        }
    }

    private func extendStart() -> Bool {
        self.state.withLock { state in
            if state.phase == .starting { self.send("EXTEND_TIMEOUT_USEC=60000000", state) }
            return state.phase == .starting
        }
    }

    /// Call this when all addresses accept connections. `READY=1` is sent when the agent serves requests, or when it
    /// has waited long enough for other servers.
    public func follow(_ questions: Questions) {
        guard self.socket != nil else { return }
        let task = Task { [weak self] in
            // After a restart in this process, the watchdog can't wait.
            if self?.state.withLock({ $0.phase }) == .starting { await self?.waitUntilReady(questions) }
            while !Task.isCancelled, let pause = await self?.tellHowItStands(questions) {
                try? await Task.sleep(for: pause)
            }
        }
        self.state.withLock { exchange(&$0.task, with: task) }?.cancel()
    }

    private func waitUntilReady(_ questions: Questions) async {
        let began = ContinuousClock.now
        wait: while !Task.isCancelled {
            let limit: Duration
            switch await questions.progress() {
            case .serves: break wait
            case .catchesUp: limit = Self.longestStart
            case .waits: limit = self.timeLimit
            }
            if ContinuousClock.now - began >= limit { break }
            try? await Task.sleep(for: .milliseconds(100))
        }
        let text = await questions.look()
        self.state.withLock { state in
            guard state.phase == .starting else { return }
            state.phase = .serving
            state.shown = text
            self.send("READY=1\nSTATUS=\(text)", state)
        }
    }

    /// Reports the state and returns the time until the next report. If the agent does not respond, no watchdog message
    /// is sent.
    private func tellHowItStands(_ questions: Questions) async -> Duration {
        let text = await questions.look()
        self.state.withLock { state in
            guard state.phase != .stopping else { return }
            var lines = self.watchdog == nil ? [] : ["WATCHDOG=1"]
            if state.phase == .serving, state.shown != text {
                state.shown = text
                lines.append("STATUS=\(text)")
            }
            if !lines.isEmpty { self.send(lines.joined(separator: "\n"), state) }
        }
        return self.pause
    }

    /// A third of the watchdog's timeout, so that one late report does no harm.
    private var pause: Duration { min(Self.interval, self.watchdog.map { $0 / 3 } ?? Self.interval) }

    public func beginReload() {
        self.state.withLock { state in
            guard state.phase == .serving else { return }
            state.phase = .reloading
            self.send("RELOADING=1\nMONOTONIC_USEC=\(SystemClock.monotonic().rawValue / 1000)", state)
        }
    }

    /// Call this also after a reload that failed because of an error. The agent then continues with the old configuration.
    public func endReload() {
        self.state.withLock { state in
            guard state.phase == .reloading else { return }
            state.phase = .serving
            self.send("READY=1", state)
        }
    }

    /// From now on, the watchdog messages no longer depend on the agent's responses, because parts of it are already
    /// stopped. The unit's stop timeout limits the duration.
    public func stop() {
        guard self.socket != nil else { return }
        self.state.withLock { state in
            guard state.phase != .stopping else { return }
            state.phase = .stopping
            self.send("STOPPING=1\nSTATUS=Stops", state)
            state.task?.cancel()
            guard self.watchdog != nil else { return }
            state.task = Task { [weak self] in
                while let pause = self?.tellThatItStops() { try? await Task.sleep(for: pause) }
            }
        }
    }

    private func tellThatItStops() -> Duration {
        self.state.withLock { self.send("WATCHDOG=1", $0) }
        return self.pause
    }

    // MARK: - Datagrams

    private func send(_ text: String, _ state: State) {
        guard let socket = self.socket else { return }
        let logger = state.logger
        self.queue.async {
            guard let reason = Self.deliver(text, to: socket) else { return }
            logger?.warning(
                "could not send the state to systemd", metadata: ["socket": "\(socket)", "reason": "\(reason)"])
        }
    }

    /// Returns the reason when the message was not accepted, or nil.
    private static func deliver(_ text: String, to name: String) -> String? {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        var path = Array(name.utf8)
        // An abstract name begins with a zero byte, and its end is determined by the length. A path in the file system
        // ends with a zero byte.
        let isAbstract = name.hasPrefix("@")
        if isAbstract { path[0] = 0 } else { path.append(0) }
        guard path.count <= MemoryLayout.size(ofValue: address.sun_path) else { return "the name is too long" }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        let size = socklen_t(MemoryLayout<sa_family_t>.size + path.count)

        let file = Glibc.socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard file >= 0 else { return systemReason() }
        defer { close(file) }
        // systemd may be busy, so the wait is limited.
        var time = timeval(tv_sec: 5, tv_usec: 0)
        setsockopt(file, SOL_SOCKET, SO_SNDTIMEO, &time, socklen_t(MemoryLayout<timeval>.size))
        let bytes = Array(text.utf8)
        let sent = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                sendto(file, bytes, bytes.count, Int32(MSG_NOSIGNAL), $0, size)
            }
        }
        return sent == bytes.count ? nil : systemReason()
    }
}

extension RunningAgent {
    /// - Parameter groups: the event loops that serve this agent's connections.
    public func questions(_ groups: any EventLoopGroup...) -> ServiceManager.Questions {
        let (role, local) = (self.node.role, self.assembly.local)
        let groups: [any EventLoopGroup] = groups + (role.server == nil ? [] : [ClusterLoops.ofRaft])
        return ServiceManager.Questions(
            look: {
                for loop in groups.flatMap({ $0.makeIterator() }) { try? await loop.submit {}.get() }
                _ = await local.outOfSync()
                switch role {
                case .server(let server):
                    // The thread of the log answers this request, so it checks that thread too.
                    _ = await server.localRaftStatus()
                    if server.isLeader { return "Server: this is the leader" }
                    let leader = await server.leaderAddress()
                    return leader.isEmpty ? "Server: there is no leader" : "Server: the leader is \(leader)"
                case .agent(let link):
                    let server = link.serverInUse
                    return server.isEmpty ? "Client agent: looking for a server" : "Client agent: uses server \(server)"
                }
            },
            progress: {
                switch role {
                case .server(let server):
                    if (try? await server.view(.default, timeout: .milliseconds(500))) != nil { return .serves }
                    return await server.leaderAddress().isEmpty ? .waits : .catchesUp
                case .agent(let link): return link.serverInUse.isEmpty ? .waits : .serves
                }
            })
    }
}
