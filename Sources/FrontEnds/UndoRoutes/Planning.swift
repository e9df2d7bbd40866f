import AccessPolicy
import ClusterAPI
import HTTPAPI
import NIOPosix
import Undo
import Units

/// The parameters that the routes of this module share, and the place of their work.
enum Planning {
    private static let selectorsMax: Int = 64
    /// The default limit. The client's agent may have it even if this server has a higher one.
    private static let transactionBytesMax: Int = 512 << 10
    private static let shownValuesMax: Int = 100

    /// `?key` names exactly one key, also if it ends like a prefix.
    static func selectors(_ name: String, _ request: APIRequest, areNeeded: Bool) throws(APIError) -> [RecordSelector] {
        var selectors: [RecordSelector] = request.query.all("key").map {
            RecordSelector(.key, ByteKey($0), isPrefix: false)
        }
        do throws(RecordSelector.Invalid) {
            for text in request.query.all(name) { selectors.append(try RecordSelector(text)) }
        } catch {
            throw APIError(400, error.text)
        }
        guard selectors.count <= Self.selectorsMax, !selectors.isEmpty || !areNeeded else {
            throw APIError(400, "name the records with 1 to \(Self.selectorsMax) parameters such as ?\(name)=key:shop/")
        }
        return selectors
    }

    /// Refuses the selectors that need no look at the records. A query must leave out what the caller may not read: a refusal
    /// would let it spell out hidden names.
    static func authorize(
        _ query: inout VersionQuery, _ action: AccessAction, _ api: HTTPAPI, _ request: APIRequest
    ) throws(APIError) {
        let caller: Caller = request.caller
        for selector in query.selectors where selector.kind != .config && selector.kind != .query {
            guard selector.kind == .key else {
                try request.require(action == .write ? .write(.acl) : .read(.acl))
                continue
            }
            if !selector.isPrefix || !caller.permits(AccessQuestion(.read, .key, .any)) {
                try request.require(AccessQuestion(action, .key, .named(selector.name)))
            } else if api.settings.listsKeysByRight {
                try request.require(AccessQuestion(.list, .key, .named(selector.name)))
            }
            if !caller.permits(AccessQuestion(.read, .key, .named(selector.name))) { query.ignoresLostNames = true }
        }
        if caller.isUnlimited { return }
        if !query.selectors.isEmpty { query.admits = { caller.permits(.read, $0) } }
        if action == .write { query.refuses = { !caller.permits(.write, $0) } }
    }

    /// An unknown parameter may be a misspelled condition, which would make the choice wider.
    static func refuseOthers(than known: [String], _ request: APIRequest) throws(APIError) {
        let general: [String] = ["dc", "datacenter", "ns", "partition", "token", "pretty", "stale", "consistent"]
        guard
            let other = request.query.parameters.first(where: { !known.contains($0.name) && !general.contains($0.name) }
            )
        else { return }
        throw APIError(
            400, "unknown parameter \"\(other.name.printable)\": this route takes \(known.joined(separator: ", "))")
    }

    static func number(_ name: String, _ request: APIRequest) throws(APIError) -> UInt64? {
        guard let text = request.query.first(name) else { return nil }
        guard let number = Int64(text), number > 0 else {
            throw APIError(400, "Invalid \(name) \"\(text.printable)\": it must be a number above 0")
        }
        return UInt64(number)
    }

    static func planner(_ api: HTTPAPI, _ request: APIRequest) throws(APIError) -> UndoPlanner {
        var planner = UndoPlanner(
            overwrites: try request.flag("overwrite") == true, operationsMax: api.settings.txnMaximumOperations,
            bytesMax: min(api.settings.txnMaximumBody.rawValue, Self.transactionBytesMax))
        if try request.flag("values") == true { planner.valuesLeft = Self.shownValuesMax }
        return planner
    }

    /// Many records take seconds.
    static func onPool(
        _ work: @escaping @Sendable () throws(APIError) -> APIResponse
    ) async throws(APIError) -> APIResponse {
        let result: Result<APIResponse, APIError>? = try? await NIOThreadPool.singleton.runIfActive {
            Result(catching: work)
        }
        guard let response = try result?.get() else { throw APIError(ClusterError.shuttingDown) }
        return response
    }
}

extension RecordChange {
    /// The permissions for each of its versions.
    func needs(_ action: AccessAction) -> [AccessQuestion] {
        if case .key(let key, _, _) = self.subject { return [AccessQuestion(action, .key, .named(key))] }
        return self.documents.flatMap { action == .write ? $0.needsToWrite : $0.needsToRead }
    }
}

extension Caller {
    /// The present permissions decide.
    func permits(_ action: AccessAction, _ change: RecordChange) -> Bool {
        change.needs(action).allSatisfy { self.permits($0) }
    }
}

extension APIRequest {
    /// Records the use of permissions. A large tree would fill the record, so only the newest changes count.
    func note(_ action: AccessAction, _ changes: [RecordChange]) {
        for change in changes.suffix(128) { for need in change.needs(action) { self.note(need) } }
    }
}
