import LocalAgent
import Protocol
import Units

/// One client agent with its disk, and what its callers and the committed log say about its services.
struct SimulatedAgent {
    /// The ports that a service may have here, nil for "not registered". Each has the token of the request that asked for it.
    /// The first one was acknowledged, the others are still open.
    typealias History = [(token: UInt64, port: UInt32?)]

    /// How long callers wait when no server answers.
    static let catalogWait = 5 * SwarmOptions.second

    let name: String
    private let number: Int
    private(set) var core: AgentCore
    private(set) var isUp = false
    /// Counts the starts.
    private(set) var life = 0
    private(set) var disk: [StoredRow] = []
    /// What the disk is writing.
    var unwritten: [StoredChange] = []
    /// When the core is called next.
    var wakesAt: UInt64?
    /// The time since which the servers have been asked without an answer.
    var askedAt: UInt64?
    /// The time until which the agent can't reach any server.
    var isCutOffUntil: UInt64 = 0

    private var lastToken: UInt64 = 0
    private var sequence: UInt64 = 0
    private var calls: [UInt64: (service: String, asked: UInt64)] = [:]
    private var histories: [String: History] = [:]
    /// The ports of this agent's services by the committed log.
    private var catalog: [String: UInt32] = [:]
    /// When a write that an earlier process of this agent had sent was committed last.
    private var echoedAt: UInt64?

    init(number: Int) {
        self.number = number
        self.name = "agent-\(number)"
        self.core = SimulatedAgent.newCore(number, seed: 0)
    }

    private static func newCore(_ number: Int, seed: UInt64) -> AgentCore {
        var settings = LocalAgentSettings(
            nodeName: "agent-\(number)", nodeUUID: "00000000-0000-4000-9000-00000000000\(number)", datacenter: "dc1",
            address: "10.2.0.\(number + 1)", seed: seed, wallClock: { 0 })
        // A run is too short for the usual times.
        settings.syncInterval = .seconds(4)
        settings.failedSyncInterval = .seconds(2)
        settings.retryMaximum = .seconds(2)
        settings.catalogWait = Nanoseconds(self.catalogWait)
        return AgentCore(settings: settings)
    }

    // MARK: - Life

    mutating func start(seed: UInt64) {
        self.isUp = true
        self.life += 1
        self.sequence = 0
        self.core = SimulatedAgent.newCore(self.number, seed: seed)
    }

    /// - Parameter isWritten: whether the disk has the write that was under way. It is there as a whole or not at all.
    mutating func crash(isWritten: Bool) {
        if isWritten { self.write(self.unwritten) }
        self.isUp = false
        self.unwritten = []
        self.wakesAt = nil
        self.askedAt = nil
        self.calls = [:]
    }

    mutating func write(_ changes: [StoredChange]) {
        self.unwritten = []
        for change in changes {
            switch change {
            case .put(let row):
                self.disk.removeAll { $0.kind == row.kind && $0.id == row.id }
                self.disk.append(row)
            case .remove(let kind, let id): self.disk.removeAll { $0.kind == kind && $0.id == id }
            }
        }
    }

    mutating func tell(_ act: (inout AgentCore) -> [AgentDirective]) -> [AgentDirective] { act(&self.core) }

    /// Numbers the writes of this process, so that a server applies each of them once.
    mutating func nextWrite() -> (client: UInt64, sequence: UInt64) {
        self.sequence += 1
        return (self.client, self.sequence)
    }

    private var client: UInt64 { 1 << 61 + UInt64(self.life) << 8 + UInt64(self.number) }

    // MARK: - Callers

    var hasCallers: Bool { !self.calls.isEmpty }

    /// A caller asks for this port, or for the service's removal.
    /// - Returns: the caller's token.
    mutating func call(_ service: String, _ port: UInt32?, at now: UInt64) -> UInt64 {
        self.lastToken += 1
        self.calls[self.lastToken] = (service, now)
        self.histories[service, default: [(0, nil)]].append((self.lastToken, port))
        return self.lastToken
    }

    /// The agent has answered. The catalog must have what was acknowledged, unless no server answers.
    /// - Returns: what is wrong.
    mutating func answered(_ token: UInt64, _ error: LocalAgentError?, at now: UInt64) -> String? {
        guard let (service, asked) = self.calls.removeValue(forKey: token),
            let position = self.histories[service]?.firstIndex(where: { $0.token == token })
        else { return nil }
        switch error {
        case .unknownService: self.histories[service]?.remove(at: position)
        case nil, .failed: self.histories[service]?.removeFirst(position)
        default: return "\(self.name) refuses a request for \(service): \(error.map { "\($0)" } ?? "")"
        }
        guard error == nil, let history = self.histories[service], history.count == 1 else { return nil }
        if let askedAt = self.askedAt, now - askedAt >= Self.catalogWait { return nil }
        if let echoedAt = self.echoedAt, echoedAt >= asked { return nil }
        if history[0].port == self.catalog[service] { return nil }
        return "\(self.name) acknowledges \(service) with \(Self.text(history[0].port)), and the catalog has "
            + Self.text(self.catalog[service])
    }

    // MARK: - What must be true

    /// After a start, each service is as it was acknowledged, or as an open request wanted it.
    mutating func checkStart() -> String? {
        let ports = self.ports
        for (service, history) in self.histories.sorted(by: { $0.key < $1.key }) {
            let port = ports[service]
            if !history.contains(where: { $0.port == port }) {
                return "\(self.name) starts with \(Self.text(port)) for \(service), not with one of "
                    + history.map { Self.text($0.port) }.joined(separator: ", ")
            }
            self.histories[service] = [(0, port)]
        }
        return nil
    }

    /// When nothing changes any more, the agent, the log and a server's state agree on what was acknowledged.
    func checkEnd(_ found: CatalogNode?) -> String? {
        let acknowledged = self.histories.compactMapValues { $0.last?.port }
        let shown = Dictionary((found?.services ?? []).map { ($0.id, $0.port) }) { first, _ in first }
        if acknowledged == self.ports, acknowledged == self.catalog, acknowledged == shown { return nil }
        func text(_ ports: [String: UInt32]) -> String {
            "[" + ports.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }.joined(separator: ", ") + "]"
        }
        return "\(self.name) has acknowledged \(text(acknowledged)) and has \(text(self.ports)); the log says "
            + "\(text(self.catalog)), and a server shows \(text(shown))"
    }

    private var ports: [String: UInt32] {
        Dictionary(self.core.state.services.map { ($0.id, $0.port) }) { first, _ in first }
    }

    private static func text(_ port: UInt32?) -> String { port.map { "port \($0)" } ?? "no service" }

    // MARK: - The committed log

    mutating func committed(_ envelope: LogEnvelope, at now: UInt64) {
        if envelope.client != self.client { self.echoedAt = now }
        self.apply(envelope.command)
    }

    private mutating func apply(_ command: LogCommand) {
        switch command.kind {
        case .register(let register):
            if register.hasService { self.catalog[register.service.id] = register.service.port }
        case .deregister(let deregister): self.catalog[deregister.serviceID] = nil
        case .batch(let batch): for command in batch.commands { self.apply(command) }
        default: break
        }
    }
}
