import APIClient
import ArgumentParser
import Glibc
import Processes
import Terminal
import Units

struct LockCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "lock", abstract: "Runs a command while it holds a lock",
        usage: "\(Invocation.programName) lock [flags] PREFIX COMMAND…",
        discussion: """
            Takes the lock PREFIX/.lock, runs COMMAND, and releases the lock when COMMAND ends. With -n, it takes a \
            slot in the semaphore under PREFIX instead. If the lock is lost or this process is killed, COMMAND and all \
            processes that it started get SIGTERM, and SIGKILL five seconds later.

            COMMAND gets these environment variables: CONSUL_LOCK_HELD=true; SERAI_LOCK_KEY and SERAI_LOCK_SESSION; \
            SERAI_LOCK_INDEX, the key's LockIndex; SERAI_LOCK_FENCE, a fencing token that is greater for every later holder. \
            Send this number with each request to the resource that the lock protects. Then the resource can refuse a \
            former holder.

            Exit code: 0; 1 if the lock could not be taken or was lost; 2 if COMMAND failed, with -child-exit-code.
            """)

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("child-exit-code"), help: "Exit with 2 when the command fails.") var childExitCode = false
    @Option(
        name: .customLong("monitor-retry"),
        help: .init("How many failures in a row to retry, one each second.", valueName: "count"))
    var retries = 3
    @Option(
        name: .customLong("n"),
        help: .init("Number of simultaneous holders; more than 1 makes it a semaphore.", valueName: "count"))
    var limit = 1
    @Option(name: .customLong("name"), help: .init("The session's name.", valueName: "name")) var name = ""
    @Flag(name: .customLong("pass-stdin"), help: "Pass standard input to the command.") var passInput = false
    @Option(
        name: .customLong("session-ttl"),
        help: .init("TTL of the session.", valueName: "duration"))
    var ttl = "15s"
    @Flag(
        name: .customLong("shell"), inversion: .prefixedNo,
        help: "Run the command with $SHELL -c (the default). With -shell=false, run it directly.")
    var shell = true
    @Option(
        name: .customLong("timeout"),
        help: .init("How long to wait for the lock; 0: no limit.", valueName: "duration"))
    var timeout = "0"
    @Option(name: .customLong("try"), help: .init("The same as -timeout.", valueName: "duration")) var attempt: String?
    @Flag(name: .customLong("verbose"), help: "Print each step.") var verbose = false
    @Argument(help: .init("Prefix of the lock's keys, and the command.", valueName: "prefix and command"))
    var arguments: [String] = []

    func run() async throws {
        guard self.arguments.count > 1 else {
            throw CommandFailure("Key prefix and child command must be specified")
        }
        guard self.limit > 0 else { throw CommandFailure("Lock holder limit must be positive") }
        guard self.retries >= 0 else { throw CommandFailure("Number for '-monitor-retry' must be >= 0") }
        let timeLimit = try self.timeLimit()
        let client = try self.api.client()
        let path: String = .init(decoding: cleanedPath(Array(self.arguments[0].utf8)), as: UTF8.self)
        let prefix: String = path.split(separator: "/").joined(separator: "/")
        self.tell(
            self.limit == 1
                ? "Setting up lock at path: \(Self.key(prefix, ".lock"))"
                : "Setting up semaphore (limit \(self.limit)) at prefix: \(prefix)")
        let (events, sender) = AsyncStream.makeStream(of: LockEvent.self)
        let signals = Signals { sender.yield(.signal($0)) }
        defer { withExtendedLifetime(signals) {} }
        let command = self.arguments.dropFirst().joined(separator: " ")
        let session = try await LockSession.create(
            client, name: self.name.isEmpty ? "Consul lock for '\(command)' at '\(prefix)'" : self.name, ttl: self.ttl,
            behavior: self.limit == 1 ? "release" : "delete")
        let store = LockStore(client: client, session: session.id, retries: self.retries)
        let watched = LockedRun(
            command: self, holder: self.holder(of: prefix, store), events: sender,
            iterator: events.makeAsyncIterator())
        let renewal = Task { sender.yield(.lost(await session.keptAlive())) }
        do {
            try await watched.run(timeLimit)
        } catch {
            renewal.cancel()
            await session.destroy()
            throw error
        }
        renewal.cancel()
        await session.destroy()
    }

    private func holder(of prefix: String, _ store: LockStore) -> any LockHolder {
        if self.limit == 1 { return KeyLock(store: store, key: Self.key(prefix, ".lock")) }
        var store: LockStore = store
        // The keys of the empty prefix begin with a slash. Consul refuses this prefix.
        store.isExact = prefix.isEmpty
        return Semaphore(store: store, prefix: prefix, limit: self.limit)
    }

    private static func key(_ prefix: String, _ name: String) -> String { prefix.isEmpty ? name : prefix + "/" + name }

    /// How long to wait for the lock. Nil means forever.
    private func timeLimit() throws -> Duration? {
        let text = self.attempt ?? self.timeout
        guard let time = GoDuration.parse(text) else {
            throw CommandFailure(
                "invalid value \"\(text)\" for flag -\(self.attempt == nil ? "timeout" : "try"): a duration such as 10s"
            )
        }
        if self.attempt != nil, time == .zero { throw CommandFailure("Timeout must be positive") }
        return time == .zero ? nil : .nanoseconds(Int64(clamping: time.rawValue))
    }

    func tell(_ text: String) {
        if self.verbose { Output.line(text) }
    }

    func start(_ grant: LockGrant) throws -> TerminalChild {
        let words = Array(self.arguments.dropFirst())
        return try TerminalChild(
            self.shell ? TerminalChild.shell(words) : words, more: grant.environment, takesInput: self.passInput)
    }
}

/// The events during a command that runs under a lock, in the order in which they happen.
enum LockEvent: Sendable {
    case acquired(LockGrant)
    case refused(String)
    /// The time given by -timeout is over.
    case late
    /// The lock is not free.
    case waiting
    case signal(Int32)
    case lost(String)
    case childEnded
    /// The child was told to end but is still running, so it is time for the next, stronger signal.
    case due(Int32)
}

/// Runs a command under a lock: waits for the lock, runs the command, and releases the lock.
final class LockedRun {
    private let command: LockCommand
    private let holder: any LockHolder
    private let events: AsyncStream<LockEvent>.Continuation
    private var iterator: AsyncStream<LockEvent>.Iterator
    private var isLate: Bool = false
    private var hasWaited: Bool = false
    private var tasks: [Task<Void, Never>] = []

    /// The requests for a free lock get this long, whatever the timeout is.
    private static let requestTime: Duration = .seconds(5)

    init(
        command: LockCommand, holder: any LockHolder, events: AsyncStream<LockEvent>.Continuation,
        iterator: AsyncStream<LockEvent>.Iterator
    ) {
        self.command = command
        self.holder = holder
        self.events = events
        self.iterator = iterator
    }

    func run(_ timeLimit: Duration?) async throws {
        defer { self.tasks.forEach { $0.cancel() } }
        let grant = try await self.acquire(timeLimit)
        let (holder, events, retries) = (self.holder, self.events, self.command.retries)
        self.spawn { events.yield(.lost(await holder.loss(retries: retries))) }
        var failed = true
        var loss: String?
        self.command.tell("Starting handler")
        do {
            (failed, loss) = try await self.accompany(try self.command.start(grant))
        } catch let failure as CommandFailure {
            Output.error(failure.text)
        }
        // After a loss, the lock may already belong to another holder, so it must not be released here.
        if loss == nil { try await self.release() } else { self.command.tell("Cleanup aborted, lock lost") }
        if let loss { throw CommandFailure("Lock lost: \(loss)") }
        if failed, self.command.childExitCode { throw CommandFailure("", code: 2) }
    }

    private func spawn(_ body: @escaping @Sendable () async -> Void) { self.tasks.append(Task { await body() }) }

    private func next() async -> LockEvent? { await self.iterator.next() }

    private func acquire(_ timeLimit: Duration?) async throws -> LockGrant {
        self.command.tell("Attempting lock acquisition")
        let events = self.events
        if let timeLimit {
            self.spawn {
                try? await Task.sleep(for: timeLimit)
                events.yield(.late)
                // Servers that don't answer count like a holder.
                try? await Task.sleep(for: max(.zero, Self.requestTime - timeLimit))
                events.yield(.waiting)
            }
        }
        let holder: any LockHolder = self.holder
        self.spawn { events.yield(await Self.outcome(ofAcquiring: holder, events)) }
        switch await self.nextOfAcquisition() {
        case .acquired(let grant): return grant
        case .refused(let text), .lost(let text): throw CommandFailure("Lock acquisition failed: \(text)")
        case .late, .waiting, .signal, .childEnded, .due, nil:
            throw CommandFailure("Shutdown triggered or timeout during lock acquisition")
        }
    }

    /// The timeout limits the wait for other holders. A free lock is taken even if that takes longer.
    private func nextOfAcquisition() async -> LockEvent? {
        while !(self.isLate && self.hasWaited) {
            switch await self.next() {
            case .late: self.isLate = true
            case .waiting: self.hasWaited = true
            case let other: return other
            }
        }
        return .late
    }

    private static func outcome(ofAcquiring holder: any LockHolder, _ events: AsyncStream<LockEvent>.Continuation) async
        -> LockEvent
    {
        do { return .acquired(try await holder.acquire { events.yield(.waiting) }) } catch {
            return .refused("\(error)")
        }
    }

    /// Waits until the child has ended. Returns whether it failed, and the reason if the lock was lost.
    private func accompany(_ child: TerminalChild) async throws -> (failed: Bool, loss: String?) {
        let events = self.events
        let ties = LockedChild(child)
        child.whenEnded { events.yield(.childEnded) }
        var loss: String?
        var isEnding = false
        var isKilled: Bool = false
        while let event = await self.next() {
            switch event {
            // A shell ends at once, while its children may still clean up. They need the lock for that.
            case .childEnded where isEnding && loss == nil && !isKilled && child.hasRunningProcess:
                self.spawn {
                    try? await Task.sleep(for: .milliseconds(50))
                    events.yield(.childEnded)
                }
            case .childEnded:
                // After a loss, processes that the child started must not continue without the lock. Otherwise they may
                // keep running.
                if loss != nil { child.send(SIGKILL) }
                ties.release()
                let ending = child.collect()
                if ending != .code(0) { Output.error("Error running handler: \(ending.text)") }
                self.command.tell(isEnding ? "Child terminated" : "Child terminated, releasing lock")
                return (ending != .code(0), loss)
            case .signal(let signal):
                self.command.tell("Shutdown triggered, killing child")
                // A second signal ends the child immediately.
                self.end(child, by: isEnding ? SIGKILL : signal, again: isEnding)
                isEnding = true
            case .lost(let why):
                if loss != nil { continue }
                loss = why
                self.command.tell("Lock lost, killing child")
                self.end(child, by: SIGTERM, again: isEnding)
                isEnding = true
            case .due(let signal):
                if signal == SIGKILL {
                    isKilled = true
                    self.command.tell("Child did not exit after grace period of \(LockedChild.grace)s")
                    self.command.tell("Killing child pid \(child.id)")
                }
                child.send(signal)
            case .acquired, .refused, .late, .waiting:
                continue
            }
        }
        return (true, loss)
    }

    private func end(_ child: TerminalChild, by signal: Int32, again: Bool) {
        self.command.tell("Terminating child pid \(child.id)")
        child.send(signal)
        // A stopped process handles no signal.
        child.send(SIGCONT)
        if again { return }
        let events = self.events
        if signal != SIGTERM {
            self.spawn {
                try? await Task.sleep(for: .seconds(1))
                events.yield(.due(SIGTERM))
            }
        }
        self.spawn {
            try? await Task.sleep(for: .seconds(LockedChild.grace))
            events.yield(.due(SIGKILL))
        }
    }

    private func release() async throws {
        do {
            try await self.holder.release()
        } catch {
            throw CommandFailure("Lock release failed: \(error)")
        }
        do {
            let gone: Bool = try await self.holder.cleanUp()
            self.command.tell(gone ? "Cleanup succeeded" : "Cleanup aborted, lock in use")
        } catch {
            throw CommandFailure("Lock cleanup failed: \(error)")
        }
    }
}
