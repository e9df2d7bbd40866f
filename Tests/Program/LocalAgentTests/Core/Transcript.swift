import APIModel
import ClusterAPI
import HealthChecks
import LocalAgent
import Protocol
import Registry
import Units

/// An `AgentCore` in virtual time. Each function passes an event to it and returns its directives as text.
struct Script {
    var core: AgentCore
    var now = Instant(nanoseconds: 1_000_000_000_000)
    var wallTime: UInt64 = 1_700_000_000_000_000_000
    /// The log events of the last call.
    var events: [AgentEvent] = []

    init(_ change: (inout LocalAgentSettings) -> Void = { _ in }) {
        var settings = LocalAgentSettings(
            nodeName: "n1", nodeUUID: testNodeUUID, datacenter: "dc1", address: "10.0.0.1", seed: 1, wallClock: { 0 })
        change(&settings)
        self.core = AgentCore(settings: settings)
    }

    /// An agent without services whose node is in the catalog.
    static func synced(_ change: (inout LocalAgentSettings) -> Void = { _ in }) -> Script {
        var script = Script(change)
        _ = script.start()
        _ = script.read(nil)
        _ = script.proposed()
        return script
    }

    mutating func tell(_ act: (inout AgentCore, Instant) -> [AgentDirective]) -> [String] {
        let directives = act(&self.core, self.now)
        self.events = []
        for case .trace(let event) in directives { self.events.append(event) }
        return directives.compactMap(\.text)
    }

    mutating func start(_ rows: [StoredRow] = []) -> [String] {
        let wallTime = self.wallTime
        return self.tell { $0.start(rows, token: 0, wallTime: wallTime, at: $1) }
    }

    mutating func request(_ request: AgentRequest, _ token: UInt64) -> [String] {
        self.tell { $0.request(request, token: token, at: $1) }
    }

    mutating func register(_ definition: ServiceDefinition, _ token: UInt64) -> [String] {
        self.request(.putService(definition, replacesChecks: false, configured: false), token)
    }

    mutating func update(_ check: String, _ status: String, output: String = "", token: UInt64) -> [String] {
        let wallTime = self.wallTime
        return self.tell {
            $0.updateCheck(check, status: status, output: output, token: token, wallTime: wallTime, at: $1)
        }
    }

    mutating func stored(_ failure: String? = nil) -> [String] { self.tell { $0.stored(failure: failure, at: $1) } }

    mutating func read(_ found: CatalogNode?) -> [String] { self.tell { $0.catalogRead(found, at: $1) } }

    /// The catalog has applied the command.
    mutating func proposed() -> [String] { self.tell { $0.proposed(.success(LogResult()), at: $1) } }

    mutating func failed(_ error: ClusterError = .noLeader) -> [String] {
        self.tell { $0.proposed(.failure(error), at: $1) }
    }

    /// The catalog has refused the whole command.
    mutating func refused(_ text: String) -> [String] {
        var result = LogResult()
        result.failure.text = text
        return self.tell { $0.proposed(.success(result), at: $1) }
    }

    /// Lets time pass, and calls `tick` at each deadline.
    /// - Returns: all directives in this time.
    mutating func pass(_ time: Nanoseconds, isInCatalog: Bool = true) -> [String] {
        let end = self.now + time
        var said: [String] = []
        while let deadline = self.core.nextDeadline, deadline <= end {
            self.now = max(self.now, deadline)
            said += self.tell { $0.tick(isInCatalog: isInCatalog, at: $1) }
        }
        self.now = end
        return said
    }
}

extension AgentDirective {
    /// One line of text. Nil for log events and `publish`.
    var text: String? {
        switch self {
        case .store(let changes): "store " + changes.map(\.text).joined(separator: " ")
        case .renew(let id, _): "renew \(id)"
        case .readCatalog: "read"
        case .propose(let command, _): "propose " + command.text
        case .report(let outputs): (["report"] + outputs.map { "\($0.check)=\($0.output)" }).joined(separator: " ")
        case .startCheck(let id, _, _): "start \(id)"
        case .stopCheck(let id): "stop \(id)"
        case .answer(let token, nil): "answer \(token)"
        case .answer(let token, let error?): "refuse \(token): \(error.words)"
        case .publish, .trace: nil
        }
    }
}

extension StoredChange {
    var text: String {
        switch self {
        case .put(let row): "+\(row.kind.rawValue):\(row.id)"
        case .remove(let kind, let id): "-\(kind.rawValue):\(id)"
        }
    }
}

extension LogCommand {
    /// Each registration contains the node. The text mentions it only if there is nothing else.
    var text: String {
        switch self.kind {
        case .register(let register):
            ((register.hasService ? ["+" + register.service.id] : []) + register.checks.map { "+\($0.id)=\($0.status)" })
                .joined(separator: " ").ifEmpty("+node")
        case .deregister(let deregister): "-" + deregister.serviceID + deregister.checkID
        case .batch(let batch): batch.commands.map(\.text).joined(separator: ", ")
        default: "?"
        }
    }
}

extension LocalAgentError {
    fileprivate var words: String {
        switch self {
        case .invalid(let text), .unknownService(let text), .unknownCheck(let text), .notTTL(let text),
            .serviceOfCheckMissing(let text), .unknownMember(let text), .overloaded(let text), .failed(let text),
            .denied(let text):
            text
        }
    }
}

extension String {
    fileprivate func ifEmpty(_ other: String) -> String { self.isEmpty ? other : self }
}

/// The catalog's rows of this agent's node, or of another node with its name.
func catalogNode(
    id: String = testNodeUUID, services: [LogService] = [], checks: [LogCheck] = [], meta: [String: String] = [:]
) -> CatalogNode {
    var node = LogNode()
    node.id = id
    node.name = "n1"
    node.address = "10.0.0.1"
    node.datacenter = "dc1"
    node.meta = meta
    return CatalogNode(
        node: node, services: services.map { $0.written(byAgent: true) },
        checks: checks.map { $0.written(byAgent: true) })
}

let strangerUUID = "99999999-2222-3333-4444-555555555555"
