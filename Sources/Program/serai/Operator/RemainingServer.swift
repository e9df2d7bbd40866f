import Certificates
import ClusterAPI
import Logging
import NIOPosix
import NodeParts
import Raft
import RaftRecovery
import Registry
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
                        "Error! \(directory) is in use by another process (\(process)), which does not respond. "
                            + "Stop it, and run this command again.")
                }
                guard case .situation(var situation, let ticket) = answer else { throw Self.failure(answer) }
                situation.own?.place = directory
                return RemainingServer(directory: directory, situation: situation, ticket: ticket)
            } catch let error as StorageError {
                throw CommandFailure("Error! \(directory): \(error)")
            }
        }
    }

    /// - Returns: the last entry that is kept, and the path of the log from before.
    func recover(inviting invited: [UInt64]) async throws -> (kept: UInt64, copy: String) {
        try await Self.working(in: self.directory) {
            guard let ticket else {
                let done: (kept: LogIndex, copy: String) = try RecoveryStep(in: self.directory).run(
                    as: self.renewed(try self.credentials()), inviting: invited.map { NodeID($0) },
                    now: SystemClock.wallTime(),
                    keeping: LogIndex(self.situation.own?.lastIndex ?? 0))
                return (done.kept.rawValue, done.copy)
            }
            let answer = try await Self.ask(.recover(ticket: ticket, invited: invited), in: self.directory)
            guard case .recovered(let kept, let copy) = answer else { throw Self.failure(answer) }
            // A server in a container knows its data directory by another path.
            return (kept, "\(self.directory)/\(copy.split(separator: "/").last ?? "")")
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

    func takeOver(isConfirmed: Bool) async throws -> [TakenServer] {
        guard let ticket else {
            throw CommandFailure("Error! No server runs on \(self.directory). Start it, and try again.")
        }
        return try await Self.working(in: self.directory) {
            let answer: OperatorAnswer? = try await Self.ask(
                .takeOver(ticket: ticket, isConfirmed: isConfirmed), in: self.directory)
            guard case .takeOver(let servers) = answer else { throw Self.failure(answer) }
            return servers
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
            ?? .failed("the server has ended without a response: read its log, and run this command again")
    }

    private static func failure(_ answer: OperatorAnswer?) -> CommandFailure {
        guard case .failed(let reason) = answer else {
            return CommandFailure("Error! The server does not respond any more. Nothing was changed.")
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

    /// Throws unless a stopped server has the key that it will need at its start.
    func demandKey() async throws {
        if self.isRunning { return }
        try await Self.working(in: self.directory) {
            let path: String = "\(self.directory)/\(ClusterSecret.fileName)"
            let flaw: String
            do throws(CertificatesError) {
                let secret: ClusterSecret = try ClusterSecret.load(from: path)
                guard NodeCredentials.areNewer(in: self.directory, than: secret) else { return }
                flaw = "\(path) has a key that was replaced"
            } catch {
                flaw = "\(error)"
            }
            throw CommandFailure(
                "Error! \(flaw). Nothing was changed. Put a copy of the newest cluster.key there. Or start the server, which says "
                    + "how to fix its files, and run this command while it runs.")
        }
    }

    /// Throws if the server that has made the newest recovery has gone back to its log from before, and no other goes on.
    /// - Parameter mustAnswer: true to throw also if no server of that recovery answers. This log may then be the last one.
    func demandRecovery(mustAnswer: Bool) async throws {
        try await Self.working(in: self.directory) {
            let credentials: NodeCredentials = try self.credentials()
            let files: GenerationFiles = .init(in: self.directory)
            guard let newest = try self.successor ?? files.read(.newest, of: credentials.identity.clusterID) else {
                return
            }
            if try await self.hasLeader(in: newest, as: credentials) { return }
            if newest.survivor.id == credentials.identity.nodeID {
                if !mustAnswer { return }
            } else {
                let gate: GenerationGate = .init(follows: false)
                let survey: Survey = try await self.survey(of: [newest.survivor.address], as: credentials, gate)
                guard !survey.outdated.isEmpty, gate.newest == newest else {
                    if mustAnswer { try await self.demandServer(of: newest, as: credentials) }
                    return
                }
            }
            throw CommandFailure(
                "Error! The recovery on \(newest.survivor.name) was undone, so there is nothing to join. Nothing was changed. A node "
                    + "has kept its file DATA/generation. Stop all servers and client agents, remove that file on each, and start them. "
                    + "If only that machine was rolled back, and the recovered cluster runs at other addresses, use -force there."
            )
        }
    }

    /// Each call has a gate of its own, so that no server hears of the generation from this command.
    private func hasLeader(in generation: Generation, as credentials: NodeCredentials) async throws -> Bool {
        for member in [generation.survivor] + generation.lost where member.id != credentials.identity.nodeID {
            let gate = GenerationGate()
            let survey: Survey = try await self.survey(of: [member.address], as: credentials, gate)
            if gate.newest == generation, survey.servers.contains(where: { $0.leader != 0 }) { return true }
        }
        return false
    }

    private func demandServer(of generation: Generation, as credentials: NodeCredentials) async throws {
        let addresses: [String] = ([generation.survivor] + generation.lost).map(\.address)
        let survey: Survey = try await self.survey(of: addresses, as: credentials, GenerationGate(newest: generation))
        guard survey.servers.isEmpty, survey.refusing == survey.outdated else { return }
        throw CommandFailure(
            """
            Error! No reachable server continues from \(generation), so this log may be the last one. Nothing was changed.
            Start \(generation.survivor.name), and try again. If that cluster runs at other addresses, use -force.
            If it is lost, run serai operator raft take-over here. Without a quorum, stop all servers, and run serai operator raft recover with -force on one of them.
            """)
    }

    private func survey(of addresses: [String], as credentials: NodeCredentials, _ gate: GenerationGate) async throws
        -> Survey
    {
        let pool: PeerPool = try PeerPool(
            security: try TransportSecurity(self.renewed(credentials)),
            local: LocalPeer(
                featureLevel: NodeProtocol.featureLevel, oldestLevel: Registry.baseLevel, generations: gate),
            group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
        defer { pool.shutdown() }
        return await Survey(of: addresses, through: pool)
    }

    /// A certificate that is valid now, in memory only. With the stored one, the others may refuse, which still shows that they run.
    private func renewed(_ stored: NodeCredentials) -> NodeCredentials {
        if (try? stored.checkDates(at: .now())) != nil { return stored }
        let secret: ClusterSecret? = try? ClusterSecret.load(from: "\(self.directory)/\(ClusterSecret.fileName)")
        return secret.flatMap { try? CertificateAuthority($0).issue(stored.identity, key: stored.key) } ?? stored
    }

    /// Calls the other servers in the name of this one.
    private mutating func askOthers() async throws {
        guard let own = self.situation.own else { return }
        let (credentials, files) = (try self.credentials(), GenerationFiles(in: self.directory))
        let generations = GenerationGate(
            own: try files.read(.log, of: own.cluster), newest: try files.read(.newest, of: own.cluster), follows: false
        )
        let addresses = own.members.filter { $0.id != own.id }.map(\.address)
        let former = generations.own?.lost.map(\.address) ?? []
        self.situation.survey = try await self.survey(of: addresses + former, as: credentials, generations)
        self.successor = generations.successor
        self.situation.successor = self.successor?.description
    }

    private static func read(_ directory: String) throws -> Survivor {
        let log: String = ServerFolder.log(directory)
        // This throws if the folder can't be read.
        _ = try PosixFileSystem().size("\(log)/raft.db")
        guard ServerFolder.hasLog(log) else {
            throw CommandFailure(
                "Error! There is no raft.db in \(directory). Name the data_dir of a server: client agents have no log.")
        }
        let (found, identity) = try ServerFolder.withScratch { try LogStorage.rehearseStart(in: log, scratch: $0) }
        guard found.restored.newestConfiguration != nil || found.restored.quarantinedUntil != nil else {
            throw CommandFailure("Error! \(directory) contains no list of servers: it was never part of a cluster")
        }
        guard let identity, let id = NodeID(uuid: identity.node) else {
            throw CommandFailure("Error! \(directory) does not contain the id of its server")
        }
        return Survivor(found, id: id, place: directory, cluster: identity.cluster)
    }
}
