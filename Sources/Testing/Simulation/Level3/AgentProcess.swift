import AccessPolicy
import AgentLink
import Authentication
import ClusterAPI
import Protocol
import Registry
import Replica
import Transport
import Units
import Views

/// A client agent from its start to its end: the product's `LinkCore`, `KnownViews` and `KnownCallers`. This class does the work
/// of their shells, and makes no decisions.
/// Unchecked: a world and everything in it use only one thread.
final class AgentProcess: @unchecked Sendable {
    /// The files that outlast a process.
    struct Disk {
        var views: [UInt8]?
        var rights: [UInt8]?
    }

    /// A run is too short for the usual times.
    static let access: AccessSettings = {
        var settings: AccessSettings = Revocations.settings
        settings.longestExtension = .seconds(40)
        return settings
    }()

    let number: Int
    private(set) var link: LinkCore
    private(set) var disk: Disk
    private unowned let fleet: Fleet
    private var views: KnownViews
    private var callers: KnownCallers
    /// Each start has another monotonic clock.
    private let startedAt: UInt64
    private var connections: [String: AgentConnection] = [:]
    private var questions: [UInt64: (connection: AgentConnection, call: Int)?] = [:]
    private var wakesAt: Instant?
    /// Increasing one of these counters ends its earlier timer or request.
    private var saveGeneration: Int = 0
    private var followGeneration: Int = 0
    private var isChecking: Bool = false
    private var storedVersion: UInt64 = 0
    private var isOver: Bool = false

    static func name(_ number: Int) -> String { "agent-\(number)" }
    static func id(_ number: Int) -> NodeID { NodeID(1 << 40 + UInt64(number)) }

    init(_ fleet: Fleet, number: Int, disk: Disk, servers: [String], seed: UInt64) throws {
        (self.fleet, self.number, self.disk, self.startedAt) = (fleet, number, disk, fleet.now)
        let saved: SavedViews? = try disk.views.map { try SavedViews(bytes: $0, at: fleet.now) }
        self.views = saved.map { KnownViews(ViewSettings(), restoring: $0, at: .start) } ?? KnownViews(ViewSettings())
        self.link = LinkCore(
            candidates: ServerCandidates(given: servers), position: saved?.position ?? HistoryPosition(), seed: seed)
        let lifetime: Nanoseconds = Self.access.longestExtension
        let stored: StoredCallers? = try disk.rights.map { try StoredCallers(lifetime: lifetime, bytes: $0) }
        self.callers = KnownCallers(settings: Self.access, stored: stored ?? StoredCallers(lifetime: lifetime))
        self.tellLink { $0.start(at: $1) }
        self.follow()
    }

    /// - Parameter isKilled: true if the process has no time to write its files.
    func end(isKilled: Bool) {
        if !isKilled { (self.disk.views, self.disk.rights) = (self.encodedViews(), try? self.callers.stored?.bytes()) }
        self.isOver = true
        for address in self.connections.keys.sorted() { self.connections.removeValue(forKey: address)?.close() }
        self.questions = [:]
    }

    /// Called often.
    func look() { for address in self.connections.keys.sorted() { self.connections[address]?.look() } }

    private var now: Instant { Instant(nanoseconds: self.fleet.now - self.startedAt) }
    private var moment: KnownCallers.Moment { KnownCallers.Moment(self.now, wallTime: self.fleet.now) }

    private func later(_ time: Nanoseconds, _ body: @escaping () -> Void) {
        self.fleet.later(time.rawValue) { if !self.isOver { body() } }
    }

    // MARK: - The link

    private func connection(to address: String) -> AgentConnection {
        if let open = self.connections[address] { return open }
        let connection: AgentConnection = .init(
            self.fleet, agent: self.number, slot: self.fleet.slot(at: address)
        ) {
            [unowned self] in
            self.connections[address] = nil
            self.tellLink { $0.lost(address, reason: "reset", at: $1) }
        }
        self.connections[address] = connection
        return connection
    }

    private func tellLink(_ act: (inout LinkCore, Instant) -> [LinkCore.Directive]) {
        if self.isOver { return }
        self.link.note(shown: self.views.shownIndex)
        for directive in act(&self.link, self.now) { self.obey(directive) }
        guard let deadline = self.link.nextDeadline, deadline != self.wakesAt else { return }
        self.wakesAt = deadline
        self.later(deadline.since(self.now)) {
            guard self.wakesAt == deadline else { return }
            self.wakesAt = nil
            self.tellLink { $0.tick(at: $1) }
        }
    }

    private func obey(_ directive: LinkCore.Directive) {
        switch directive {
        case .lookUp(let name, let number):
            self.later(.zero) { self.tellLink { $0.lookedUp(number, places: [name], at: $1) } }
        case .askLease(let address, let isFirst, let number):
            var request: PeerRequest = .init()
            (request.leaseKeep.node, request.leaseKeep.isFirst) = (Self.name(self.number), isFirst)
            self.connection(to: address).call(request, timeout: self.link.answerTime) { result in
                self.tellLink { $0.answered(number, result, at: $1) }
            }
        case .close(let address): self.connections.removeValue(forKey: address)?.close()
        case .announce(let event):
            self.fleet.record(event, of: self.number)
            self.tellViews { $0.handle(event, at: $1) }
            self.callers.handle(event)
            self.noteRights()
        case .maintain(let server): if !self.link.isInCatalog { self.register(at: server) }
        case .trace: break
        }
    }

    /// Level 2 runs the product's code for registrations.
    private func register(at server: String) {
        var request: PeerRequest = .init()
        var register: LogRegister = .init()
        (register.node.name, register.node.id) = (Self.name(self.number), Self.id(self.number).uuid)
        register.node.address = "10.2.0.\(self.number + 1)"
        register.checks = [Replica.healthCheck(of: register.node.name, alive: true)]
        request.propose.envelope.command.register = register
        self.connection(to: server).call(request, timeout: .seconds(5)) { _ in }
    }

    /// Like `AgentLink.forward`: tries again at the server in use until the time is over. Nil if there was no answer.
    private func forward(
        _ http: PeerHTTPRequest, until deadline: Instant, _ done: @escaping (PeerHTTPResponse?) -> Void
    ) {
        if self.isOver { return }
        guard self.now < deadline else { return done(nil) }
        func again() { self.later(.milliseconds(50)) { self.forward(http, until: deadline, done) } }
        guard let server = self.link.server else { return again() }
        var request: PeerRequest = .init()
        request.http = http
        self.connection(to: server).call(request, timeout: deadline.since(self.now)) { result in
            guard case .success(let response) = result, !self.isOver else { return again() }
            done(response.http)
        }
    }

    // MARK: - Views

    func view(of topic: ViewTopic) -> KnownViews.Finding {
        self.tellViews { $0.look(at: topic, canWait: true, at: $1) }
    }

    @discardableResult
    private func tellViews<Value>(_ act: (inout KnownViews, Instant) -> Value) -> Value {
        let value: Value = act(&self.views, self.now)
        for directive in self.views.takeDirectives() { self.obey(directive) }
        return value
    }

    private func obey(_ directive: KnownViews.Directive) {
        switch directive {
        case .ask(let question):
            self.questions[question.number] = .some(nil)
            self.later(question.pause) { self.send(question) }
        case .cancel(let number):
            if let open = self.questions.removeValue(forKey: number), let open { open.connection.cancel(open.call) }
        case .changed: break
        case .rightsChanged(let index):
            self.callers.noteChange(at: index)
            guard let inquiry = self.callers.nextCatchUp() else { break }
            self.forward(inquiry.request, until: self.now + KnownCallers.askingTime) { reply in
                self.callers.caughtUp(inquiry, reply)
                self.noteRights()
            }
        case .refused(let topic, let error): self.fleet.fail("I25", "a server refuses \(topic.text): \(error)")
        case .save(let time):
            self.saveGeneration += 1
            let generation: Int = self.saveGeneration
            self.later(time) { if generation == self.saveGeneration { self.write(self.encodedViews(), to: \.views) } }
        }
    }

    private func send(_ question: ViewQuestion) {
        guard self.questions[question.number] != nil, let server = self.link.server else { return }
        let connection: AgentConnection = self.connection(to: server)
        let call: Int = connection.call(question.request, timeout: question.timeout) { result in
            if self.isOver { return }
            self.questions[question.number] = nil
            self.tellViews { $0.answered(question, question.read(result.mapError { _ in .noServers }), at: $1) }
        }
        self.questions[question.number] = (connection, call)
    }

    private func encodedViews() -> [UInt8]? { try? self.views.save(at: self.now).encoded(at: self.fleet.now).bytes }

    /// A file is replaced as a whole, a little later.
    private func write(_ bytes: [UInt8]?, to file: WritableKeyPath<Disk, [UInt8]?>) {
        self.later(.milliseconds(100)) { self.disk[keyPath: file] = bytes }
    }

    // MARK: - Rights

    /// - Parameter done: gets the result, and whether the request has waited for a server.
    func use(_ token: Int, _ done: @escaping (Result<Caller, CallerFailure>, _ hasWaited: Bool) -> Void) {
        do throws(CallerFailure) {
            switch try self.callers.find(SimulatedTokens.secret(token), at: self.moment) {
            case .known(let caller, let refresh):
                if let refresh { self.ask(refresh, token) { self.callers.refreshed(refresh, $0, at: self.moment) } }
                done(.success(caller), false)
            case .ask(let question):
                self.ask(question, token) { answer in
                    let result: Result<Caller, CallerFailure> = Result { () throws(CallerFailure) in
                        try self.callers.answered(question, answer, at: self.moment)
                    }
                    done(result, true)
                }
            }
        } catch {
            done(.failure(error), false)
        }
    }

    private func ask(
        _ question: KnownCallers.Question, _ token: Int, _ done: @escaping (Result<Caller, ClusterError>) -> Void
    ) {
        let request: PeerHTTPRequest = CallerQuestions.rights(of: SimulatedTokens.secret(token), since: question.since)
        let asked: UInt64 = self.fleet.now
        self.forward(request, until: self.now + KnownCallers.askingTime) { reply in
            if reply?.status == 200 { self.fleet.agents[self.number].noteAnswer(token, asked: asked) }
            let answer: Result<Caller, ClusterError> = Result { () throws(ClusterError) in
                guard let reply else { throw .noServers }
                return try CallerQuestions.caller(in: reply)
            }
            done(answer)
            self.noteRights()
        }
    }

    private func follow() {
        self.followGeneration += 1
        let (generation, inquiry): (Int, KnownCallers.Inquiry) = (
            self.followGeneration, self.callers.nextChange(wait: .seconds(60))
        )
        self.forward(inquiry.request, until: self.now + .seconds(75)) { reply in
            guard generation == self.followGeneration else { return }
            let isHeard: Bool = reply.map { self.callers.heard(inquiry, $0, isNewMode: false) } ?? false
            if !isHeard { self.callers.notHeard() }
            self.noteRights()
            self.later(isHeard ? .zero : .seconds(1)) { if generation == self.followGeneration { self.follow() } }
        }
    }

    /// Runs after each change of `callers`.
    private func noteRights() {
        if self.callers.needsNewWait { self.follow() }
        if let stored = self.callers.stored, stored.version != self.storedVersion {
            self.storedVersion = stored.version
            self.write(try? stored.bytes(), to: \.rights)
        }
        // The first call may only end the last check.
        guard !self.isChecking, let inquiry = self.callers.nextCheck() ?? self.callers.nextCheck() else { return }
        self.isChecking = true
        self.forward(inquiry.request, until: self.now + KnownCallers.askingTime) { reply in
            let isChecked: Bool = reply.map { self.callers.checked(inquiry, $0) } ?? false
            self.noteRights()
            self.later(isChecked ? .milliseconds(100) : .seconds(1)) {
                self.isChecking = false
                self.noteRights()
            }
        }
    }
}
