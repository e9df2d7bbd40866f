import Protocol
import Registry
import TestSupport
import Units

/// Generates random commands of every kind, with retries and passing time. It uses few names, so that the commands
/// affect each other.
struct CommandGenerator {
    var random: SeededGenerator
    /// It changes the random sequence, so tests with golden values leave it off.
    var makesMeshGateways: Bool = false
    private var sessions = 0
    private var sequences: [UInt64] = [0, 0, 0]
    private var sent: [LogEnvelope] = []
    private let isOdd: Bool

    /// - Parameter isOdd: adds what no route lets through, such as empty names, and leases, sidecars and mentions.
    init(seed: UInt64, isOdd: Bool = false) { (self.random, self.isOdd) = (SeededGenerator(seed: seed), isOdd) }

    /// Swift takes the Kelvin sign for a "K", and both ways to write an accent for the same.
    private static let oddNames = [
        "", "\0", "n1\0", "n1\0\0c1", "n1/web", "n1", "WEB", "K", "\u{212A}", "\u{E9}", "e\u{301}",
        String(repeating: "n", count: 256), String(repeating: "N", count: 300),
    ]

    mutating func oddName() -> String { self.random.pick(Self.oddNames) }
    private mutating func oddly(_ percent: Int) -> Bool { self.isOdd && self.random.chance(percent) }
    private mutating func name(_ usual: [String]) -> String {
        self.oddly(20) ? self.oddName() : self.random.pick(usual)
    }

    mutating func key() -> String { self.random.pick(["a", "a/1", "a/2", "a/b/1", "a/b/2", "b", "b/1", "c/\u{E9}"]) }
    mutating func nodeName() -> String { self.name(["n1", "n2", "N2", "n3"]) }
    mutating func nodeID() -> String { self.name(["", "", "id-1", "id-2"]) }
    mutating func sessionID() -> String {
        if self.oddly(40) { return self.oddName() }
        if self.isOdd { return "s\(self.sessions - self.random.below(4))" }
        return "s\(self.random.below(max(1, self.sessions + 1)))"
    }
    mutating func checkID() -> String { self.name(["serfHealth", "c1", "c2"]) }
    mutating func status() -> String { self.random.pick(["passing", "passing", "warning", "critical"]) }
    mutating func small() -> String { "\(self.random.below(4))" }

    /// Returns a new envelope, or sometimes one that was already sent.
    mutating func envelope(_ world: World) -> LogEnvelope {
        if !self.sent.isEmpty, self.random.chance(8) {
            var again = self.random.pick(self.sent)
            again.wallTimeNs = world.now
            return again
        }
        let client = self.random.below(4)
        var sequence: UInt64 = 0
        if client < 3 {
            self.sequences[client] += 1
            sequence = self.sequences[client]
        }
        var envelope = world.envelope(
            self.command(world), client: client < 3 ? UInt64(client) + 100 : 0, sequence: sequence,
            lowest: sequence > 6 ? sequence - 6 : 1, decided: self.random.chance(5) ? world.term - 1 : 0)
        if self.oddly(10) {
            envelope.client = self.random.pick([1, 2, .max])
            envelope.sequence = self.random.pick([1, sequence, .max - 1, .max])
            envelope.lowestOutstanding = self.random.pick([0, 0, 0, sequence, .max])
        }
        self.sent.append(envelope)
        if self.sent.count > 12 { self.sent.removeFirst() }
        return envelope
    }

    mutating func command(_ world: World) -> LogCommand.OneOf_Kind {
        switch self.random.below(100) {
        case 0..<30: return .kvPut(self.put(world))
        case 30..<37: return .kvDelete(self.delete(world))
        case 37..<40: return self.document()
        case 40..<50: return .sessionCreate(self.session())
        case 50..<53:
            var destroy = LogSessionDestroy()
            destroy.ids = [self.sessionID(), self.sessionID()]
            return .sessionDestroy(destroy)
        case 53..<75: return .register(self.register())
        case 75..<80: return .deregister(self.deregister())
        case 80..<95: return .txn(self.txn(world))
        case 95..<97:
            var batch = LogBatch()
            for _ in 0..<3 { batch.commands.append(.with(.kvPut(self.put(world)))) }
            return .batch(batch)
        case 97:
            var level = LogSetFeatureLevel()
            level.level = UInt32(self.random.below(5))
            return .setFeatureLevel(level)
        case 98:
            var revoke = LogRevokeNode()
            revoke.nodeID = UInt64(self.random.below(5))
            revoke.name = "server"
            return .revokeNode(revoke)
        default: return .restoreBegin(self.restoreBegin())
        }
    }

    private mutating func document() -> LogCommand.OneOf_Kind {
        if self.oddly(50) {
            let name = self.name(["n1", "n2", "n1/web", "n2/i1"])
            return .documentPut(
                Make.document(
                    self.random.pick(["lease", "service-router"]), name, alias: self.oddName(),
                    session: self.sessionID(), node: self.nodeName(), body: #"[{"Service":"web"},{"Service":"WEB"}]"#))
        }
        let kind = self.random.pick(["query", "setting"])
        if self.random.chance(20) {
            var delete = LogDocumentDelete()
            delete.kind = kind
            delete.name = self.small()
            return .documentDelete(delete)
        }
        return .documentPut(
            Make.document(
                kind, self.small(), alias: self.random.chance(30) ? self.small() : "",
                session: self.random.chance(30) ? self.sessionID() : "",
                node: self.random.chance(20) ? self.nodeName() : "", body: self.small(),
                ifModifiedAt: self.random.chance(10) ? 0 : nil, newestKept: self.random.chance(20) ? 2 : 0))
    }

    private mutating func restoreBegin() -> LogRestoreBegin {
        var begin = LogRestoreBegin()
        begin.id = self.random.next()
        begin.totalBytes = 10
        begin.sha256 = data("0123456789abcdef")
        return begin
    }

    /// Returns the key's own index in half of the cases.
    private mutating func index(of key: String, _ world: World) -> UInt64 {
        self.random.chance(50) ? world.get(key)?.modifyIndex ?? 0 : UInt64(self.random.below(3))
    }

    mutating func put(_ world: World) -> LogKVPut {
        let key = self.key()
        let mode = self.random.pick([LogPutMode.putSet, .putSet, .putCas, .putAcquire, .putAcquire, .putRelease])
        return Make.put(
            key, self.small(), flags: UInt64(self.random.below(2)), mode: mode, index: self.index(of: key, world),
            session: self.sessionID())
    }

    mutating func delete(_ world: World) -> LogKVDelete {
        let key = self.key()
        let mode = self.random.pick([LogDeleteMode.deleteKey, .deleteKey, .deleteTree, .deleteCas])
        let target = mode == .deleteTree ? self.random.pick(["a/", "a/b", "b", "none"]) : key
        return Make.delete(target, mode, index: self.index(of: key, world))
    }

    mutating func session() -> LogSessionCreate {
        self.sessions += 1
        var create = LogSessionCreate()
        create.id = self.oddly(30) ? self.oddName() : "s\(self.sessions)"
        create.node = self.nodeName()
        if self.random.chance(50) { create.nodeChecks = [self.checkID()] }
        if self.random.chance(20) { create.serviceChecks = [self.checkID()] }
        create.lockDelayNs = UInt64(self.random.below(3)) * 15_000_000_000
        create.behavior = self.random.chance(50) ? .sessionDelete : .sessionRelease
        create.ttlNs = UInt64(self.random.below(2)) * 10_000_000_000
        return create
    }

    mutating func service() -> LogService {
        let name = self.name(["web", "Web", "db", "api"])
        var service = Make.service(
            name, id: self.name(["", "i1", "i2"]), tags: self.random.chance(50) ? ["v\(self.small())"] : [],
            port: UInt32(self.random.below(2)))
        service.meta = self.random.chance(30) ? ["k": self.small(), "l": "x", "m": "y"] : [:]
        if self.oddly(20) {
            service.kind = ServiceInstance.sidecarKind
            service.proxyJson = data(#"{"DestinationServiceName":"\#(self.random.pick(["web", "WEB", ""]))"}"#)
        }
        if self.makesMeshGateways, service.kind.isEmpty, self.random.chance(30) {
            service.kind = ServiceInstance.meshGatewayKind
        }
        return service
    }

    mutating func check() -> LogCheck {
        Make.check(
            self.checkID(), self.status(), service: self.name(["", "", "web", "i1"]), output: self.small())
    }

    mutating func register() -> LogRegister {
        var register = Make.register(
            node: self.nodeName(), id: self.nodeID(), address: "10.0.0.\(self.small())",
            service: self.random.chance(60) ? self.service() : nil,
            checks: (0..<self.random.below(3)).map { _ in self.check() }, skipNodeUpdate: self.random.chance(30))
        if self.oddly(30) { register.lease = self.session() }
        return register
    }

    mutating func deregister() -> LogDeregister {
        var deregister = LogDeregister()
        deregister.node = self.nodeName()
        switch self.random.below(4) {
        case 0: deregister.serviceID = self.name(["web", "db", "i1"])
        case 1, 2: deregister.checkID = self.checkID()
        default: break
        }
        return deregister
    }

    mutating func txn(_ world: World) -> LogTxn {
        var txn = LogTxn()
        for _ in 0...self.random.below(4) { txn.ops.append(self.operation(world)) }
        return txn
    }

    private mutating func operation(_ world: World) -> LogTxnOp {
        let key = self.key()
        let verbs: [LogRowVerb] = [.rowGet, .rowSet, .rowSet, .rowCas, .rowDelete, .rowDeleteCas]
        switch self.random.below(10) {
        case 0: return Make.nodeOperation(self.random.pick(verbs), Make.node(self.nodeName(), id: self.nodeID()))
        case 1: return Make.serviceOperation(self.random.pick(verbs), on: self.nodeName(), self.service())
        case 2:
            var check = self.check()
            check.node = self.nodeName()
            return Make.checkOperation(self.random.pick(verbs), check)
        case 3: return Make.sessionOperation(deleting: self.sessionID())
        default:
            let common: [LogKVVerb] = [.kvSet, .kvSet, .kvGetOrEmpty, .kvGetTree, .kvDelete]
            let rare: [LogKVVerb] = [
                .kvCas, .kvLock, .kvUnlock, .kvGet, .kvCheckIndex, .kvCheckSession, .kvCheckNotExists, .kvDeleteTree,
                .kvDeleteCas,
            ]
            return Make.kv(
                self.random.chance(80) ? self.random.pick(common) : self.random.pick(rare), key, self.small(),
                index: self.index(of: key, world), session: self.sessionID())
        }
    }
}
