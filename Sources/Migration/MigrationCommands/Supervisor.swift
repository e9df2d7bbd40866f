import APIClient
import Files
import Glibc
import Processes
import Terminal
import Units

/// Runs another program in the place of an agent, with the same arguments, user and environment.
protocol Supervisor {
    /// Tells the operator what happens at the next boot.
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

/// Runs a program to its end, and returns its output. This call blocks.
@discardableResult
func execute(_ words: [String]) throws -> String {
    let outcome = try Program(words).runBlocking(RunLimits(timeout: .seconds(30)))
    let text: String = outcome.output.text.trimmed
    guard outcome.ending == .code(0) else { throw CommandFailure("Error! \(words.joined(separator: " ")): \(text)") }
    return text
}
