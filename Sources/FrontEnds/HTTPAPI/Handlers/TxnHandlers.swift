import AccessPolicy
import ClusterAPI
import Fairness
import FoundationEssentials
import Protocol
import Registry
import Threads
import Units

/// `PUT /v1/txn` (see Consul's API documentation, "Txn"): executes all operations or none. Transactions that only read
/// don't use the log.
enum TxnHandlers {
    static func run(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var decoder = TxnDecoder(api)
        let txn = try decoder.decode(request).withHarmlessGets(for: request.caller)
        for operation in txn.ops where api.settings.listsKeysByRight && operation.kv.verb == .kvGetTree {
            try request.require(AccessQuestion(.list, .key, .named(ByteKey(operation.kv.key.array))))
        }
        let response: APIResponse = try await self.execute(txn, &decoder, api, request)
        if decoder.warnings.isEmpty { return response }
        // A caller without any permission must not fill the log.
        if response.status != 200 || !decoder.hasWrites { return response.warning(of: decoder.warnings) }
        return api.reporting(decoder.warnings, about: "txn", kind: "transaction", in: response)
    }

    private static func execute(
        _ txn: LogTxn, _ decoder: inout TxnDecoder, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        try api.checkRates(request, isWrite: decoder.hasWrites)
        decoder.errors += try await api.unseenRows(of: txn, request)
        if decoder.errors.isEmpty ? Registry.isReadOnly(txn) : !decoder.hasWrites {
            let options = try ReadOptions(request.query, api.settings)
            let view = try await api.view(options.consistency)
            let mark = ReadHeaders(index: nil, knownLeader: view.knownLeader, lastContact: view.lastContact)
            let errors = decoder.errors + self.forbidden(txn, view.registry, request)
            if errors.isEmpty {
                api.note(AccessNeeds.of(txn, in: view.registry), request)
            } else {
                api.giveBackRates(of: request, isWrite: decoder.hasWrites)
            }
            let result =
                errors.isEmpty ? view.registry.query(txn) { $0.isVisible(to: request.caller) } : self.refusal(errors)
            return self.reply(api, request, result, view.registry, mark)
        }
        var command = LogCommand()
        command.kind = .txn(txn)
        if !request.caller.isUnlimited {
            let known = request.caller.needsNewestState(for: command) ? nil : try api.server.currentView
            let view = if let known { known } else { try await api.view(.default) }
            decoder.errors += self.forbidden(txn, view.registry, request)
        }
        if !decoder.errors.isEmpty {
            if decoder.hasWrites { api.giveBackRates(of: request) }
            return self.reply(api, request, self.refusal(decoder.errors), nil, nil)
        }
        let room: Quota.Reservation? = try await self.demandSmallResults(of: command, api, request)
        defer { withExtendedLifetime(room) {} }
        guard case .txn(let result)? = try await api.propose(command, request).kind else {
            throw APIError(500, "the servers returned an unexpected result for the transaction")
        }
        return self.reply(api, request, result, try api.server.currentView?.registry, nil)
    }

    /// Keeps a transaction with too large results out of the log. The state may still grow before it is applied, so the
    /// servers stop at the limit, too.
    /// - Returns: room for the results. After the write, it would be too late for a refusal.
    private static func demandSmallResults(
        of command: LogCommand, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> Quota.Reservation? {
        guard let registry = try api.server.currentView?.registry else { return nil }
        // Such a transaction is answered like a read, where hidden keys don't count.
        if request.caller.needsNewestState(for: command), !command.needsWritePermission(in: registry) { return nil }
        guard let result = registry.trial(of: command.txn) else { return nil }
        if result.isTooLarge { throw APIError(413, LogTxnResult.tooLargeText) }
        let size: Int = registry.cost(of: command, upTo: 1 << 16) << 10
        guard let room = api.settings.responseBytes.reserve(size, for: request.lane.account.owner) else {
            throw api.refusal(of: request.lane, by: .responseBytes)
        }
        return room
    }

    /// The operations that the caller may not do.
    private static func forbidden(_ txn: LogTxn, _ registry: Registry, _ request: APIRequest) -> [LogTxnError] {
        if request.caller.isUnlimited { return [] }
        let errors = request.caller.refusals(of: txn, in: registry).enumerated().compactMap {
            position, refusal -> LogTxnError? in
            guard let refusal else { return nil }
            var refused = LogTxnError()
            refused.opIndex = UInt32(position)
            refused.what = refusal.text
            return refused
        }
        if !errors.isEmpty { request.auditNote?.refuse() }
        return errors
    }

    private static func refusal(_ errors: [LogTxnError]) -> LogTxnResult {
        var result = LogTxnResult()
        result.errors = errors
        return result
    }

    /// - Parameter mark: set for a transaction that only reads. It is also part of the body.
    private static func reply(
        _ api: HTTPAPI, _ request: APIRequest, _ result: LogTxnResult, _ registry: Registry?, _ mark: ReadHeaders?
    ) -> APIResponse {
        if result.isTooLarge { return .text(413, LogTxnResult.tooLargeText) }
        return .json(request, status: result.errors.isEmpty ? 200 : 409, mark: mark) { writer in
            writer.object { writer in
                writer.key("Results")
                if result.errors.isEmpty {
                    let rows = api.newest(result.rows).filter { $0.isVisible(to: request.caller) }
                    writer.array(rows) { $0.txnRow($1, among: result.rows, registry) }
                } else {
                    writer.null()
                }
                writer.key("Errors")
                if result.errors.isEmpty { writer.null() } else { writer.array(result.errors) { $0.txnError($1) } }
                if let mark { writer.readMark(mark) }
            }
        }
    }

    /// Returns the tags of a check's service, because the check's message does not contain them. They are taken from
    /// this transaction if it changes the service, and otherwise from the state.
    fileprivate static func tags(of check: LogCheck, among rows: [LogTxnRow], _ registry: Registry?) -> [String] {
        if check.serviceID.isEmpty { return [] }
        for row in rows.reversed() {
            if case .service(let row)? = row.kind, row.node == check.node, row.service.id == check.serviceID {
                return row.service.tags
            }
        }
        return registry?.instance(check.serviceID, onNode: check.node)?.tags ?? []
    }
}

extension JSONWriter {
    fileprivate mutating func txnError(_ error: LogTxnError) {
        self.object { writer in
            writer.field("OpIndex", UInt64(error.opIndex))
            writer.field("What", error.what)
        }
    }

    /// Consul's QueryMeta. It does not contain the index and the consistency here.
    fileprivate mutating func readMark(_ mark: ReadHeaders) {
        self.field("Index", 0)
        self.field("LastContact", mark.lastContact.rawValue)
        self.field("KnownLeader", mark.knownLeader)
        self.field("ConsistencyLevel", "")
    }

    fileprivate mutating func txnRow(_ row: LogTxnRow, among rows: [LogTxnRow], _ registry: Registry?) {
        self.object { writer in
            switch row.kind {
            case .kv(let pair)?:
                writer.key("KV")
                writer.kvEntry(
                    key: pair.key.array, value: pair.value.array, flags: pair.flags, lockIndex: pair.lockIndex,
                    session: pair.session, createIndex: pair.createIndex, modifyIndex: pair.modifyIndex)
            case .node(let row)?:
                var node = Node(row.node)
                node.createIndex = row.indexes.create
                node.modifyIndex = row.indexes.modify
                writer.field("Node") { $0.node(node) }
            case .service(let row)?:
                var service = ServiceInstance(row.service, node: row.node)
                service.createIndex = row.indexes.create
                service.modifyIndex = row.indexes.modify
                writer.field("Service") { $0.service(service) }
            case .check(let row)?:
                writer.key("Check")
                let tags = TxnHandlers.tags(of: row.check, among: rows, registry)
                let check = HealthCheck(shown: row.check, tags: tags, row.indexes.create, row.indexes.modify)
                writer.check(check, noTagsAreNull: true)
            case nil: break
            }
        }
    }
}

extension LogTxnRow: ProtectedRow {
    public func isVisible(to caller: Caller) -> Bool {
        switch self.kind {
        case .kv(let pair)?: ByteKey(pair.key.array).isVisible(to: caller)
        case .node(let row)?: caller.permits(.read(.node, row.node.name))
        case .service(let row)?: caller.permits(.read(.service, row.service.name))
        case .check(let row)?:
            row.check.serviceName.isEmpty
                ? caller.permits(.read(.node, row.check.node)) : caller.permits(.read(.service, row.check.serviceName))
        case nil: true
        }
    }
}

extension HealthCheck {
    /// Converts a check from a message for output.
    public init(shown check: LogCheck, tags: [String] = [], _ createIndex: UInt64 = 0, _ modifyIndex: UInt64 = 0) {
        self.init(
            node: check.node, id: check.id, name: check.name, status: CheckStatus(rawValue: check.status) ?? .critical,
            notes: check.notes, output: check.output, serviceID: check.serviceID, serviceName: check.serviceName,
            serviceTags: tags, type: check.type, interval: check.interval, timeout: check.timeout,
            definitionJSON: [UInt8](check.definitionJson), createIndex: createIndex, modifyIndex: modifyIndex)
    }
}
