import Admission
import Certificates
import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Testing
import Units

/// A state, and the writes that a server would make.
struct World {
    var registry = Registry()
    let secret = ClusterSecret.generate()
    var servers: [NodeID: String] = [:]
    var time: UInt64 = 1000
    var ledger: Ledger { Ledger(self.registry, servers: self.servers) }

    init(level: UInt32 = Registry.admissionLevel, cluster: String = "ours") throws {
        try self.run { $0.setFeatureLevel.level = level }
        try self.put(Document(kind: "history", name: cluster, body: [1]))
    }

    @discardableResult
    mutating func run(from origin: NodeID = .none, _ build: (inout LogCommand) -> Void) throws -> Applied {
        var envelope = LogEnvelope()
        (envelope.format, envelope.originNode) = (1, origin.rawValue)
        build(&envelope.command)
        return try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1))
    }

    @discardableResult
    mutating func put(_ document: Document, ifModifiedAt index: UInt64? = nil) throws -> Applied {
        try self.run { command in
            command = DocumentStore.putting(document)
            (command.documentPut.onlyIfUnchanged, command.documentPut.casIndex) = (index != nil, index ?? 0)
        }
    }

    mutating func revoke(_ id: String) throws {
        let body = #"{"token":"\#(id)","time":5}"#
        try self.put(Document(kind: Registry.revocationKind, name: id, body: Array(body.utf8)))
    }

    func token(_ limits: JoinToken.Limits = .none, madeAt: UInt64? = nil) throws -> JoinTerms {
        JoinTerms(try JoinToken(role: .agent, secret: self.secret, limits: limits, madeAt: madeAt))
    }

    func step(_ node: Claim, _ proof: Ledger.Proof) throws -> Ledger.Step {
        self.ledger.step(forAgent: try node.identity, key: node.key, with: proof, at: self.time)
    }

    /// - Returns: the refusal, or "" if the node is admitted.
    @discardableResult
    mutating func join(_ node: Claim, _ proof: Ledger.Proof) throws -> String {
        self.time += 1
        while true {
            switch try self.step(node, proof) {
            case .admit: return ""
            case .refuse(let text): return text
            case .write(let document, let index): try self.put(document, ifModifiedAt: index)
            }
        }
    }

    mutating func register(_ name: String, _ id: UInt64) throws {
        try self.run(from: NodeID(id)) { command in
            (command.register.node.name, command.register.node.id) = (name, NodeID(id).uuid)
            command.register.node.address = "10.0.0.1"
            command.register.service.name = "web"
        }
    }

    @discardableResult
    mutating func shutOut(_ name: String) throws -> [ShutOut] {
        let found = self.ledger.candidates(for: name, servers: [], at: 2000, namesMax: 10)
        for shutOut in found { try self.put(shutOut.document) }
        return found
    }

    mutating func restore(_ backup: Registry) throws {
        let rows = backup.encodedRows(.restorable)
        try self.run { command in
            (command.restoreBegin.id, command.restoreBegin.totalBytes) = (1, UInt64(rows.count))
            command.restoreBegin.sha256 = .init(backup.hashes.restorable)
        }
        try self.run { ($0.restoreChunk.id, $0.restoreChunk.data) = (1, .init(rows)) }
        #expect(try self.run { $0.restoreCommit.id = 1 }.result.ok)
        #expect(self.registry.hashes == self.registry.recomputedHashes())
    }
}

/// A machine that asks to join.
struct Claim {
    var name: String
    var id: NodeID
    var key: KeyHash

    static let keys = (0..<12).map { _ in NodeKey.generate().hash }

    var identity: NodeIdentity {
        get throws {
            try NodeIdentity(
                clusterID: "00000000-0000-4000-8000-000000000001", role: .agent, name: self.name, nodeID: self.id)
        }
    }
}

func agent(_ name: String, _ id: UInt64, key: Int = 1) -> Claim {
    Claim(name: name, id: NodeID(id), key: Claim.keys[key])
}
