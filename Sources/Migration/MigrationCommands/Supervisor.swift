import APIClient
import Files
import FoundationEssentials
import Glibc
import Processes
import Terminal
import Units

/// Runs another program in the place of an agent, with the same arguments, user and environment.
protocol Supervisor {
    /// What happens at the next boot, for the operator.
    func remark(on program: String) -> String
    /// Kills what runs now, and starts `program`.
    /// - Parameter between: runs when neither does.
    mutating func replace(by program: String, isSerai: Bool, between: () async throws -> Void) async throws
    /// False once the started program has certainly ended.
    var isRunning: Bool { get }
    /// Where the program's output is.
    var log: String { get }
}

/// Returns when the condition holds, or when the time is over.
func waitUntil(atMost time: Duration, _ condition: () throws -> Bool) async throws {
    let end: ContinuousClock.Instant = .now + time
    while try !condition(), ContinuousClock.now < end { try await Task.sleep(for: .milliseconds(5)) }
}

/// A service of systemd. A drop-in changes only its program, so its user, limits and dependencies stay.
struct SystemdUnit: Supervisor {
    private let name: String
    private let arguments: [String]
    /// Consul may have them from its file, by `setcap`.
    private let capabilities: [Int]
    /// The running units with `BindsTo=` this one. They stop with its process.
    private var bound: [String] = []

    /// Nil unless the agent is the main process of a service.
    init?(of agent: AgentProcess) {
        let groups: String = String(decoding: (try? UserFiles.read("\(agent.folder)/cgroup")) ?? [], as: UTF8.self)
        guard
            let name = groups.split(whereSeparator: { $0 == "/" || $0 == "\n" }).last(where: {
                $0.hasSuffix(".service")
            })
        else {
            return nil
        }
        (self.name, self.arguments, self.capabilities) = (String(name), agent.arguments, agent.capabilities)
        guard self.mainProcess == agent.id else { return nil }
        let units: String = (try? self.control("show", "--value", "-p", "BoundBy", self.name)) ?? ""
        for unit in units.split(separator: " ") where (try? self.control("is-active", "--", String(unit))) != nil {
            self.bound.append(String(unit))
        }
    }

    private var dropIn: String { "/etc/systemd/system/\(self.name).d/zz-serai.conf" }
    private var swapDropIn: String { "/run/systemd/system/\(self.name).d/zz-serai-swap.conf" }
    private var mainProcess: pid_t? {
        (try? self.control("show", "--value", "-p", "MainPID", self.name)).flatMap { pid_t($0) }
    }
    /// There is no main process yet while the start waits for its turn, or for `ExecStartPre`.
    var isRunning: Bool {
        guard let text = try? self.control("show", "-p", "MainPID", "-p", "Job", self.name) else { return true }
        return text.contains { $0.isNumber && $0 != "0" }
    }
    var log: String { "journalctl -u \(self.name)" }

    func remark(on program: String) -> String { "The service \(self.name) runs \(program), also after a reboot." }

    mutating func replace(by program: String, isSerai: Bool, between: () async throws -> Void) async throws {
        // `ExecStop=consul leave` would end the sessions, and a restart by systemd would come too early.
        try Self.write("[Service]\nRestart=no\nExecStop=\n", to: self.swapDropIn)
        defer {
            unlink(self.swapDropIn)
            _ = try? self.control("daemon-reload")
        }
        if isSerai {
            let words: String = ([program, "agent"] + self.arguments).map(Self.quoted).joined(separator: " ")
            try Self.write(
                "# serai migrate node -back removes this file.\n[Service]\nExecStart=\nExecStart=\(words)\n"
                    + self.capabilities.map { "AmbientCapabilities=\($0)\n" }.joined(),
                to: self.dropIn)
        } else {
            unlink(self.dropIn)
        }
        try self.control("daemon-reload")
        if let running = self.mainProcess, running > 0 { try await AgentProcess.kill(running) }
        // A stop job would stop the services that require this one, too.
        try await waitUntil(atMost: .seconds(5)) {
            let state: String = try self.control("show", "--value", "-p", "ActiveState", self.name)
            return state != "active" && state != "deactivating"
        }
        try await between()
        _ = try? self.control("reset-failed", self.name)
        try self.control("start", "--no-block", self.name)
        for unit in self.bound where (try? self.control("start", "--no-block", "--", unit)) == nil {
            Output.error("Warning: \(unit) has stopped with the agent. Start it again.")
        }
    }

    private static func quoted(_ word: String) -> String {
        let escapes: [Character: String] = [
            "\\": "\\\\", "\"": "\\\"", "%": "%%", "$": "$$", "\n": "\\n", "\r": "\\r", "\r\n": "\\r\\n",
        ]
        return "\"" + word.map { escapes[$0] ?? String($0) }.joined() + "\""
    }

    private static func write(_ text: String, to path: String) throws {
        try? FileManager.default.createDirectory(
            atPath: String(path[..<(path.lastIndex(of: "/") ?? path.endIndex)]), withIntermediateDirectories: true)
        do throws(FileFailure) {
            try UserFiles.replace(path, with: Array(text.utf8))
        } catch {
            throw CommandFailure("Error! \(error.text). Run this as root")
        }
    }

    @discardableResult
    private func control(_ words: String...) throws -> String {
        let outcome = try Program(["systemctl"] + words).runBlocking(RunLimits(timeout: .seconds(30)))
        let text: String = outcome.output.text.trimmed
        guard outcome.ending == .code(0) else {
            throw CommandFailure("Error! systemctl \(words.joined(separator: " ")): \(text)")
        }
        return text
    }
}

/// An agent that systemd does not run. Its successor is started here, in a session of its own.
struct PlainProcess: Supervisor {
    private let agent: AgentProcess
    private let environment: [String]
    /// It is known only while the agent runs.
    private let prefix: [String]
    /// The agent's standard output and standard error.
    private let outputs: [Int32]
    private var running: pid_t
    let log: String

    /// - Parameter fallback: gets the output if that of the agent can't be opened again, as with a socket.
    init(_ agent: AgentProcess, fallback: String) async throws {
        (self.agent, self.running, self.prefix) = (agent, agent.id, agent.running([]))
        self.environment = AgentProcess.texts("\(agent.folder)/environ")
        let flags: Int32 = O_WRONLY | O_APPEND | O_CLOEXEC | O_NOCTTY
        var outputs: [Int32] = [1, 2].map { open("\(agent.folder)/fd/\($0)", flags | O_NONBLOCK) }
        self.log = outputs.contains(-1) ? fallback : AgentProcess.link("\(agent.folder)/fd/1") ?? fallback
        if outputs.contains(-1) {
            let file: Int32 = try await agent.asOwner { open(fallback, flags | O_CREAT, 0o600) }
            guard file >= 0 else { throw CommandFailure("Error! \(FileFailure("open", fallback, errno))") }
            outputs = [file, file]
        }
        for file in outputs { _ = fcntl(file, F_SETFL, O_APPEND) }
        self.outputs = outputs
    }

    var isRunning: Bool { AgentProcess.isRunning(self.running) }

    func remark(on program: String) -> String {
        "It is process \(self.running), and logs to \(self.log). Let whatever starts the agent at boot run \(program), with the same arguments."
    }

    mutating func replace(by program: String, isSerai: Bool, between: () async throws -> Void) async throws {
        try await AgentProcess.kill(self.running)
        try await between()
        let words: [String] = self.prefix + [program, "agent"] + self.agent.arguments
        umask(self.agent.fileMask)
        var (actions, attributes): (posix_spawn_file_actions_t, posix_spawnattr_t) = (.init(), .init())
        posix_spawn_file_actions_init(&actions)
        posix_spawnattr_init(&attributes)
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        for (place, file) in self.outputs.enumerated() {
            posix_spawn_file_actions_adddup2(&actions, file, Int32(place + 1))
        }
        for file in AgentProcess.numbers(in: "/proc/self/fd") where file > 2 {
            posix_spawn_file_actions_addclose(&actions, file)
        }
        var (all, none): (sigset_t, sigset_t) = (sigset_t(), sigset_t())
        sigfillset(&all)
        posix_spawnattr_setsigdefault(&attributes, &all)
        posix_spawnattr_setsigmask(&attributes, &none)
        // `POSIX_SPAWN_SETSID`, which Glibc's module hides.
        let newSession: Int32 = 0x80
        posix_spawnattr_setflags(&attributes, Int16(newSession | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK))
        let lists: [[UnsafeMutablePointer<CChar>?]] = [words, self.environment].map { $0.map { strdup($0) } + [nil] }
        defer {
            for text in lists.joined() { free(text) }
            posix_spawn_file_actions_destroy(&actions)
            posix_spawnattr_destroy(&attributes)
        }
        let code: Int32 = posix_spawnp(&self.running, words[0], &actions, &attributes, lists[0], lists[1])
        guard code == 0 else { throw CommandFailure("Error! \(FileFailure("start", words[0], code))") }
    }
}
