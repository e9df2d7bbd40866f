import APIModel
import ClusterAPI
import FoundationEssentials
import LocalAgent
import NIOCore
import Protocol
import Registry
import Units

/// Decodes a transaction's body. Errors that Go would report only during the execution are collected in `errors`.
struct TxnDecoder {
    private let api: HTTPAPI
    private var settings: HTTPAPISettings { self.api.settings }
    var errors: [LogTxnError] = []
    /// Fields without effect. Released versions accepted them.
    private(set) var warnings: [String] = []
    private var idsByChosenID: [String: String]?
    /// True when at least one operation writes, including refused ones.
    private(set) var hasWrites = false

    init(_ api: HTTPAPI) { self.api = api }

    mutating func decode(_ request: APIRequest) throws(APIError) -> LogTxn {
        let json = try request.json("Failed to parse body: ")
        guard case .array(let elements) = json else {
            if json.isNull { return LogTxn() }
            throw APIError(
                400, "Failed to parse body: json: cannot unmarshal \(json.kind) into Go value of type api.TxnOps")
        }
        if elements.count > self.settings.txnMaximumOperations {
            let limit = self.settings.txnMaximumOperations
            throw APIError(413, "Transaction contains too many operations (\(elements.count) > \(limit))")
        }
        var txn = LogTxn()
        for (position, element) in elements.enumerated() {
            do throws(JSONError) {
                if let operation = try self.operation(element, position) { txn.ops.append(operation) }
            } catch {
                throw APIError(400, "Failed to parse body: \(error.text)")
            }
        }
        for operation in txn.ops {
            guard case .kv(let kv)? = operation.kind else { continue }
            if kv.value.count > self.settings.kvMaximumValue.rawValue {
                let key = String(decoding: kv.key, as: UTF8.self)
                let limit = self.settings.kvMaximumValue.rawValue
                throw APIError(413, "Value for key \"\(key)\" is too large (\(kv.value.count) > \(limit) bytes)")
            }
        }
        return txn
    }

    private static let kinds: [String] = ["KV", "Node", "Service", "Check", "Session"]
    private static let kvFields: [String] = [
        "Verb", "Key", "Value", "Flags", "Index", "Session", "Namespace", "Partition",
    ]

    /// Nil for an element without an operation.
    private mutating func operation(_ element: JSONValue, _ position: Int) throws(JSONError) -> LogTxnOp? {
        let fields = try JSONFields(element, type: "api.TxnOp")
        try element.refuseSetFields(besides: Self.kinds)
        if case .object(let written) = element, written.count(where: { !$0.value.isNull }) > 1,
            written.count(where: { !$0.value.isUnset }) > 1
        {
            self.warnings.append(
                "operation \(position) has several of \(Self.kinds.joined(separator: ", ")): only the first of these has an effect"
            )
        }
        var operation = LogTxnOp()
        if let kv = try fields.object("KV", type: "api.KVTxnOp") {
            try fields["KV"]?.refuseSetFields(besides: Self.kvFields)
            operation.kind = try self.kv(kv, position).map { .kv($0) }
        } else if let node = try fields.object("Node", type: "api.NodeTxnOp") {
            operation.kind = try self.node(node, position).map { .node($0) }
        } else if let service = try fields.object("Service", type: "api.ServiceTxnOp") {
            operation.kind = try self.service(service, position).map { .service($0) }
        } else if let check = try fields.object("Check", type: "api.CheckTxnOp") {
            operation.kind = try self.check(check, position).map { .check($0) }
        } else if let session = try fields.object("Session", type: "api.SessionTxnOp") {
            operation.kind = try self.session(session, position).map { .session($0) }
        } else {
            try fields.refuseOthers(than: Self.kinds)
        }
        if case .kv? = operation.kind { return operation }
        RegistrationPart.operation.findUnread(in: element, &self.warnings)
        return operation.kind == nil ? nil : operation
    }

    private mutating func refuse(_ position: Int, _ what: String) {
        var error = LogTxnError()
        error.opIndex = UInt32(position)
        error.what = what
        self.errors.append(error)
    }

    /// Returns nil and records the reason if there is a problem.
    private mutating func accepted<Operation>(_ operation: Operation, _ problem: String?, _ position: Int) -> Operation?
    {
        guard let problem else { return operation }
        self.refuse(position, problem)
        return nil
    }

    private mutating func kv(_ fields: JSONFields, _ position: Int) throws(JSONError) -> LogTxnKV? {
        try fields.refuseEnterpriseFields(tellingWhy: true)
        var kv = LogTxnKV()
        let verb = try fields.string("Verb")
        kv.key = .init(try fields.string("Key").utf8)
        // An unknown field may have been meant as the key, and `delete-tree` without one deletes everything.
        if kv.key.isEmpty { try fields.refuseOthers(than: Self.kvFields) }
        kv.value = .init(try fields.bytes("Value"))
        kv.flags = try fields.uint64("Flags")
        kv.index = try fields.uint64("Index")
        kv.session = try fields.string("Session")
        guard let known = Self.kvVerbs[verb] else {
            self.refuse(position, "unknown KV verb \"\(verb)\"")
            return nil
        }
        kv.verb = known
        if kv.index != 0, known == .kvSet || known == .kvDelete {
            self.warnings.append("Index has no effect with the verb \(verb): cas and delete-cas compare it")
        }
        if !Self.readVerbs.contains(known) { self.hasWrites = true }
        if kv.key.isEmpty && kv.verb != .kvDeleteTree {
            self.refuse(position, "Must provide key")
            return nil
        }
        return kv
    }

    private static let readVerbs: [LogKVVerb] = [
        .kvGet, .kvGetOrEmpty, .kvGetTree, .kvCheckIndex, .kvCheckSession, .kvCheckNotExists,
    ]

    private static let kvVerbs: [String: LogKVVerb] = [
        "set": .kvSet, "cas": .kvCas, "lock": .kvLock, "unlock": .kvUnlock, "get": .kvGet,
        "get-or-empty": .kvGetOrEmpty, "get-tree": .kvGetTree, "check-index": .kvCheckIndex,
        "check-session": .kvCheckSession, "check-not-exists": .kvCheckNotExists, "delete": .kvDelete,
        "delete-tree": .kvDeleteTree, "delete-cas": .kvDeleteCas,
    ]

    private mutating func rowVerb(_ fields: JSONFields, _ what: String, _ position: Int) throws(JSONError)
        -> LogRowVerb?
    {
        let verb = try fields.string("Verb")
        if verb != "get" { self.hasWrites = true }
        switch verb {
        case "get": return .rowGet
        case "set": return .rowSet
        case "cas": return .rowCas
        case "delete": return .rowDelete
        case "delete-cas": return .rowDeleteCas
        default:
            self.refuse(position, "unknown \(what) verb \"\(verb)\"")
            return nil
        }
    }

    private mutating func node(_ fields: JSONFields, _ position: Int) throws(JSONError) -> LogTxnNode? {
        let row = try fields.object("Node", type: "api.Node") ?? JSONFields([])
        try row.refuseEnterpriseFields(tellingWhy: true)
        try row.refusePeer()
        var operation = LogTxnNode()
        operation.node = try LogNode(row, defaultDatacenter: self.api.cluster.identity.datacenter)
        operation.index = try row.uint64("ModifyIndex")
        guard let verb = try self.rowVerb(fields, "Node", position) else { return nil }
        operation.verb = verb
        if verb == .rowDelete || verb == .rowDeleteCas, !self.api.isThisDatacenter(operation.node.datacenter) {
            return self.accepted(operation, "the node is of another datacenter: name that one in ?dc", position)
        }
        operation.node.takeOwnID(from: self.api.newestState)
        guard verb == .rowGet else {
            return self.accepted(operation, CatalogRules.problem(of: operation.node), position)
        }
        operation.node.id = self.ownID(for: operation.node.id)
        return operation
    }

    /// A `get` may name a node by its `node_id` alone. All operations share one search.
    private mutating func ownID(for id: String) -> String {
        guard !id.isEmpty, let registry = self.api.newestState, registry.node(withID: id).value == nil else {
            return id
        }
        let ids: [String: String] = self.idsByChosenID ?? registry.idsByChosenID
        self.idsByChosenID = ids
        return ids[id.asciiLowercased] ?? id
    }

    private mutating func service(_ fields: JSONFields, _ position: Int) throws(JSONError) -> LogTxnService? {
        let row = try fields.object("Service", type: "api.AgentService") ?? JSONFields([])
        try row.refusePeer()
        var operation = LogTxnService()
        operation.node = try fields.string("Node")
        operation.service = try LogService(row)
        operation.index = try row.uint64("ModifyIndex")
        guard let verb = try self.rowVerb(fields, "Service", position) else { return nil }
        operation.verb = verb
        guard verb == .rowSet || verb == .rowCas else { return operation }
        return self.accepted(operation, CatalogRules.problem(of: operation.service), position)
    }

    private mutating func check(_ fields: JSONFields, _ position: Int) throws(JSONError) -> LogTxnCheck? {
        let row = try fields.object("Check", type: "api.HealthCheck") ?? JSONFields([])
        try row.refusePeer()
        var operation = LogTxnCheck()
        operation.check = try LogCheck(row)
        operation.index = try row.uint64("ModifyIndex")
        guard let verb = try self.rowVerb(fields, "Check", position) else { return nil }
        operation.verb = verb
        guard verb == .rowSet || verb == .rowCas, operation.check.id.isEmpty else { return operation }
        return self.accepted(operation, "failed inserting check: object missing primary index", position)
    }

    private mutating func session(_ fields: JSONFields, _ position: Int) throws(JSONError) -> LogTxnSession? {
        var operation = LogTxnSession()
        operation.deleteID = try fields.object("Session", type: "api.Session")?.string("ID") ?? ""
        let verb = try fields.string("Verb")
        self.hasWrites = true
        if verb != "delete" {
            self.refuse(position, "unknown Session verb \"\(verb)\"")
            return nil
        }
        return operation
    }
}
