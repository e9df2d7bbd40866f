import Certificates
import Cluster
import ClusterAPI
import Logging
import NIOPosix
import Raft
import RaftRecovery
import Storage
import Terminal
import Transport
import Units

/// The server of a data directory. If it runs, it is asked. Otherwise this process works on its files.
struct RemainingServer {
    let directory: String
    var situation: Situation
    /// Nil if the server is stopped.
    private(set) var ticket: UInt64?
    /// Why the other servers could not be asked.
    private(set) var unasked: String?

    var isRunning: Bool { self.ticket != nil }

    /// Changes nothing.
    /// - Parameter asksOthers: false to leave the network alone for a stopped server.
    static func look(at directory: String, asksOthers: Bool) async throws -> RemainingServer {
        try await Self.working(in: directory) {
            do {
                var server = RemainingServer(directory: directory, situation: Situation(own: try Self.read(directory)))
                if asksOthers { try await server.askOthers() }
                return server
            } catch StorageError.locked(_, let process) {
                guard let answer = try await Self.ask(.look, in: directory) else {
                    throw CommandFailure(
                        "Error! \(directory) is in use by another process (\(process)), which does not answer. Servers of "
                            + "version 0.3.0 and older never do. Stop it, and run this command again.")
                }
                guard case .situation(var situation, let ticket) = answer else { throw Self.failure(answer) }
                situation.own?.place = directory
                return RemainingServer(directory: directory, situation: situation, ticket: ticket)
            } catch StorageError.invalid(let text) where text.hasPrefix("there is no raft.db") {
                throw CommandFailure(
                    "Error! \(directory): \(text). Name the data_dir of a server: client agents have no log.")
            } catch let error as StorageError {
                throw CommandFailure("Error! \(directory): \(error)")
            }
        }
    }

    /// - Returns: the last entry that is kept.
    func recover(inviting invited: [UInt64]) async throws -> UInt64 {
        try await Self.working(in: self.directory) {
            guard let ticket else {
                return try RecoveryStep(in: self.directory).run(
                    as: try self.credentials(), inviting: invited.map { NodeID($0) }, now: SystemClock.wallTime()
                ).rawValue
            }
            let answer = try await Self.ask(.recover(ticket: ticket, invited: invited), in: self.directory)
            guard case .recovered(let kept) = answer else { throw Self.failure(answer) }
            return kept
        }
    }

    /// Waits for a running server after its recovery. False if it does not lead within a minute.
    func leads() async -> Bool {
        let end = SystemClock.now() + .seconds(60)
        while SystemClock.now() < end {
            let answer = try? await Self.working(in: self.directory) { try await Self.ask(.look, in: self.directory) }
            if case .situation(let situation, _) = answer, let own = situation.own, own.leader != 0 { return true }
            try? await Task.sleep(nanoseconds: 100_000_000)
        }
        return false
    }

    /// - Returns: where the log is now.
    func putLogAside() async throws -> String {
        try await Self.working(in: self.directory) {
            guard let ticket else {
                let lock = try PosixFileSystem().lock("\(self.directory)/raft/lock")
                defer { withExtendedLifetime(lock) {} }
                if let successor = self.successor {
                    try GenerationFiles(in: self.directory).write(successor, to: .newest)
                }
                return try RecoveryStep(in: self.directory).putLogAside(of: NodeID(self.situation.own?.id ?? 0))
            }
            let answer = try await Self.ask(.rejoin(ticket: ticket), in: self.directory)
            guard case .putAside(let path) = answer else { throw Self.failure(answer) }
            return path
        }
    }

    static func working<Value>(in directory: String, _ body: () async throws -> Value) async throws -> Value {
        do {
            return try await DirectoryOwner.acting(in: directory, body)
        } catch let failure as CommandFailure {
            throw failure
        } catch {
            throw CommandFailure("Error! \(error)")
        }
    }

    // MARK: - A running server

    /// Nil if no server has taken the request within 10 s.
    private static func ask(_ request: OperatorRequest, in directory: String) async throws -> OperatorAnswer? {
        let (file, began) = (try RequestFile.post(request, in: directory), SystemClock.now())
        while !file.isReleased {
            let waited = SystemClock.now().since(began)
            if waited > .seconds(10), file.withdraw() { return nil }
            if waited > .seconds(600) { return .failed("the server still works after 10 minutes: read its log") }
            try await Task.sleep(nanoseconds: 20_000_000)
        }
        return file.answer
            ?? .failed("the server has ended without an answer: read its log, and run this command again")
    }

    private static func failure(_ answer: OperatorAnswer?) -> CommandFailure {
        guard case .failed(let reason) = answer else {
            return CommandFailure("Error! The server does not answer any more. Nothing was changed.")
        }
        return CommandFailure("Error! \(reason)")
    }

    // MARK: - A stopped server

    private var successor: Generation?

    private init(directory: String, situation: Situation, ticket: UInt64? = nil) {
        self.directory = directory
        self.situation = situation
        self.ticket = ticket
    }

    private func credentials() throws -> NodeCredentials {
        guard let credentials = try NodeCredentials.load(from: self.directory) else {
            throw CommandFailure(
                "Error! \(self.directory) has no \(NodeCredentials.certificateFileName). Name the whole data directory. "
                    + "If the file is lost, start the server, which makes a new one.")
        }
        return credentials
    }

    /// Calls the other servers in the name of this one.
    private mutating func askOthers() async throws {
        guard let own = self.situation.own else { return }
        let (credentials, files) = (try self.credentials(), GenerationFiles(in: self.directory))
        let generations = GenerationGate(
            own: try files.read(.log, of: own.cluster), newest: try files.read(.newest, of: own.cluster), follows: false
        )
        if credentials.expiry < .now() {
            self.unasked = "The other servers were not asked, because the certificate of this one has expired."
        } else {
            let pool = try PeerPool(
                security: try TransportSecurity(credentials),
                local: LocalPeer(featureLevel: Server.featureLevel, generations: generations),
                group: MultiThreadedEventLoopGroup.singleton,
                logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
            defer { pool.shutdown() }
            let addresses = own.members.filter { $0.id != own.id }.map(\.address)
            let former = generations.own?.former.map(\.address) ?? []
            self.situation.survey = await Survey(of: addresses + former, through: pool)
        }
        self.successor = generations.successor
        self.situation.successor = self.successor?.description
    }

    private static func read(_ directory: String) throws -> Survivor {
        let (summary, last, configurations) = try ServerFolder.withLog(directory) { log in
            let summary = try log.summary()
            let tail = try log.entries(from: summary.lastIndex, to: summary.lastIndex, limit: 1)
            return (summary, tail.last, try Self.configurations(log, summary))
        }
        let snapshots = ServerFolder.snapshots(directory)
        let newest =
            try PosixFileSystem().size(snapshots) != nil
            ? SnapshotInspector.summaries(SnapshotStore(directory: snapshots)).first { $0.flaw == nil }?.meta : nil
        // A snapshot beyond the end of the log replaces it at the next start.
        let isReplaced = newest?.index ?? .zero > summary.lastIndex
        guard let configuration = (isReplaced ? nil : configurations.last) ?? newest?.configuration else {
            throw CommandFailure("Error! \(directory) contains no list of servers: it was never part of a cluster")
        }
        guard let identity = summary.identity, let id = NodeID(uuid: identity.node) else {
            throw CommandFailure("Error! \(directory) does not contain the id of its server")
        }
        return Survivor(
            id: id, place: directory, cluster: identity.cluster, configuration: configuration,
            lastTerm: (isReplaced ? nil : last?.term) ?? newest?.term ?? .zero,
            lastIndex: max(summary.lastIndex, newest?.index ?? .zero),
            damage: summary.findings.first
                ?? summary.quarantinedUntil.map { "it lost entries before and has not caught up (entry \($0))" })
    }

    private static func configurations(
        _ log: LogInspector, _ summary: LogInspector.Summary
    ) throws(StorageError) -> [Configuration] {
        var found: [Configuration] = []
        var next = summary.firstIndex
        while next <= summary.lastIndex {
            let page = try log.entries(from: next, to: summary.lastIndex, limit: 4096)
            guard let last = page.last else { break }
            for entry in page {
                if case .configuration(let configuration) = entry.payload { found.append(configuration) }
            }
            next = last.index.next
        }
        return found
    }
}
