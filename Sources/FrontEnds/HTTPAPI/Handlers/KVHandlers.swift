import AccessPolicy
import ClusterAPI
import FoundationEssentials
import NIOCore
import Protocol
import Registry
import SwiftProtobuf
import Threads
import Units

/// `/v1/kv/:key` (see Consul's API documentation, "KV"). A key is a sequence of bytes: the path after `/v1/kv/`,
/// percent-decoded exactly once. See `APIRequest.keyName`.
enum KVHandlers {
    /// In bytes. Encoding many larger values would hold up an event loop, which may also carry Raft.
    private static var largestOnLoop: Int { 32 << 10 }

    static func get(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let key = ByteKey(Array(request.keyName))
        if api.settings.listsKeysByRight, request.query.has("keys") || request.query.has("recurse") {
            try request.require(.init(.list, .key, .named(key)))
        }
        if request.query.has("keys") || request.query.has("recurse") { request.note(.init(.read, .key, .beneath(key))) }
        if request.query.has("keys") { return try await self.keys(api, request, key) }
        if request.query.has("recurse") {
            let query: (Registry) -> Answer<[KVEntry]> = { $0.kvEntries(prefix: key) }
            return try await api.read(request, query) { entries, mark in
                api.response(to: request, with: entries, mark) {
                    self.reply(request, entries, mark)
                }
            }
        }
        let asked = try self.admitRead(of: key, api, request).index
        let quick: QuickAnswer = { view in
            let answer = view.reading { $0.kvEntry(key) }
            if answer.index <= asked || answer.value?.value.count ?? 0 > Self.largestOnLoop { return nil }
            return self.reply(request, answer.value, ReadHeaders(view, index: answer.index))
        }
        return try await api.read(request, quick: quick, { $0.kvEntry(key) }) { self.reply(api, request, $0, $1) }
    }

    /// Returns one key without waiting for a change.
    static func get(
        _ api: HTTPAPI, _ request: APIRequest, _ loop: any EventLoop, _ reply: @escaping Route.LoopReply
    ) throws(APIError) {
        let key = ByteKey(Array(request.keyName))
        let options = try self.admitRead(of: key, api, request)
        let answer: @Sendable (Result<ReadView, ClusterError>) -> Void = { found in
            switch found {
            case .success(let view):
                let answer = view.reading { $0.kvEntry(key) }
                let mark = ReadHeaders(view, index: answer.index)
                guard let size = answer.value?.value.count, size > Self.largestOnLoop else {
                    return reply(self.reply(request, answer.value, mark))
                }
                Task(executorPreference: api.executor(for: request)) { [entry = answer.value] in
                    let response: APIResponse = api.reserving(self.reply(api, request, entry, mark), of: request)
                    loop.execute { reply(response) }
                }
            case .failure(let error): reply(APIError(error).response)
            }
        }
        api.view(options, of: try api.server) { found in loop.run { answer(found) } }
    }

    /// Decides whether the caller may read one key, and how.
    private static func admitRead(
        of key: ByteKey, _ api: HTTPAPI, _ request: APIRequest
    ) throws(APIError) -> ReadOptions {
        if key.isEmpty { throw .missingKey }
        try request.require(.init(.read, .key, .named(key)))
        return try ReadOptions(request.query, api.settings)
    }

    private static func reply(_ api: HTTPAPI, _ request: APIRequest, _ entry: KVEntry?, _ mark: ReadHeaders)
        -> APIResponse
    {
        guard let entry, entry.value.count > Self.largestOnLoop else { return self.reply(request, entry, mark) }
        return api.response(to: request, with: [entry], mark) { self.reply(request, entry, mark) }
    }

    private static func reply(_ request: APIRequest, _ entry: KVEntry?, _ mark: ReadHeaders) -> APIResponse {
        guard let entry else { return APIResponse(status: 404, mark: mark) }
        if request.query.has("raw") { return self.raw(entry, mark) }
        return .json(request, mark: mark, capacity: entry.value.count * 4 / 3 + entry.key.count + 192) { writer in
            writer.array { $0.kvEntry(entry) }
        }
    }

    private static func reply(_ request: APIRequest, _ entries: [KVEntry], _ mark: ReadHeaders) -> APIResponse {
        if entries.isEmpty { return APIResponse(status: 404, mark: mark) }
        // With room for all values, the limit for answers does not apply. This list repeats nothing.
        let capacity = entries.reduce(0) { $0 + $1.value.count * 4 / 3 + $1.key.count + 256 }
        return .json(request, mark: mark, capacity: capacity) { writer in
            writer.array(entries) { $0.kvEntry($1) }
        }
    }

    /// These headers prevent a browser from executing the content of a key.
    private static func raw(_ entry: KVEntry, _ mark: ReadHeaders) -> APIResponse {
        APIResponse(content: .plain, body: ByteBuffer(bytes: entry.value), mark: mark)
            .with("Content-Security-Policy", "sandbox").with("X-Content-Type-Options", "nosniff")
    }

    private static func keys(
        _ api: HTTPAPI, _ request: APIRequest, _ prefix: ByteKey
    ) async throws(APIError) -> APIResponse {
        let separator = ByteKey(request.query.first("separator") ?? request.query["seperator"])
        let caller = request.caller
        let query: (Registry) throws(APIError) -> Answer<Prefiltered<[ByteKey]>> = { registry in
            var isReduced = false
            let answer: Answer<[ByteKey]> = registry.kvKeys(prefix: prefix, separator: separator) { key in
                if caller.isUnlimited || key.isVisible(to: caller) { return true }
                isReduced = true
                return false
            }
            return answer.map { Prefiltered($0, isReduced: isReduced) }
        }
        return try await api.read(request, query) { found, mark in
            let keys = found.value
            if keys.isEmpty && !prefix.isEmpty { return APIResponse(status: 404, mark: mark) }
            return .json(request, mark: mark, capacity: keys.count * 32) { writer in
                writer.array(keys) { $0.string(bytes: $1.bytes) }
            }
        }
    }

    static func put(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let put: LogKVPut = try self.put(api, request)
        let result: LogResult = try await api.propose(.with { $0.kvPut = put }, request)
        return self.put(try api.server, request, ByteKey(Array(put.key)), result)
    }

    static func put(
        _ api: HTTPAPI, _ request: APIRequest, _ loop: any EventLoop, _ reply: @escaping Route.LoopReply
    ) throws(APIError) {
        let server = try api.server
        var command = LogCommand()
        command.kind = .kvPut(try self.put(api, request))
        try api.propose(command, request, loop) { [request = request.withoutBody] result in
            reply(result.response { self.put(server, request, ByteKey(Array(request.keyName)), $0) })
        }
    }

    private static func put(_ api: HTTPAPI, _ request: APIRequest) throws(APIError) -> LogKVPut {
        try ReadOptions.check(request.query, api.settings)
        let key: ArraySlice<UInt8> = request.keyName
        if key.isEmpty { throw .missingKey }
        var put = LogKVPut()
        put.key = key.withUnsafeBytes { Data(copying: $0) }
        put.value = request.body.withUnsafeReadableBytes { Data(copying: $0) }
        if !request.query.isEmpty { try self.readMode(request.query, into: &put) }
        return put
    }

    private static func put(_ server: any ServerAPI, _ request: APIRequest, _ key: ByteKey, _ result: LogResult)
        -> APIResponse
    {
        guard case .ok(true)? = result.kind else { return .bool(request, false) }
        let response = APIResponse.bool(request, true)
        guard let index = self.modifyIndex(server, key, result) else { return response }
        return response.with("X-Consul-ModifyIndex", String(index))
    }

    private static func readMode(_ query: Query, into put: inout LogKVPut) throws(APIError) {
        try self.refuseTogether(["cas", "acquire", "release"], query)
        if let text = query.first("flags") { put.flags = try goUInt(text) }
        if let text = query.first("cas") {
            put.mode = .putCas
            put.casIndex = try goUInt(text)
        }
        if let session = query.first("acquire") {
            put.mode = .putAcquire
            put.session = session
        }
        if let session = query.first("release") {
            put.mode = .putRelease
            put.session = session
        }
    }

    private static func refuseTogether(_ names: [String], _ query: Query) throws(APIError) {
        var found = 0
        for name in names where query.has(name) { found += 1 }
        if found > 1 { throw APIError(400, "Conflicting flags: \(query.encoded)") }
    }

    /// The index that this write gave to the key. Nil if it changed nothing, or if another write followed.
    private static func modifyIndex(
        _ server: any ServerAPI, _ key: ByteKey, _ result: LogResult
    ) -> UInt64? {
        server.currentView?.reading { $0.modifyIndex(ofKey: key) } == result.index ? result.index : nil
    }

    static func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        self.delete(request, try await api.propose(try self.delete(api, request), request))
    }

    static func delete(
        _ api: HTTPAPI, _ request: APIRequest, _ loop: any EventLoop, _ reply: @escaping Route.LoopReply
    ) throws(APIError) {
        try api.propose(try self.delete(api, request), request, loop) {
            reply($0.response { self.delete(request, $0) })
        }
    }

    private static func delete(_ api: HTTPAPI, _ request: APIRequest) throws(APIError) -> LogCommand {
        try ReadOptions.check(request.query, api.settings)
        var delete = LogKVDelete()
        delete.key = .init(request.keyName)
        if request.deletesTree {
            try self.refuseTogether(["recurse", "cas"], request.query)
            // `/$NAME` with an empty variable must not delete all keys.
            if delete.key.isEmpty, !request.rest.isEmpty {
                throw APIError(
                    400,
                    "The prefix / would delete all keys: leave it out to do that, "
                        + "or add ?exact to delete the keys that begin with a slash")
            }
            delete.mode = .deleteTree
        } else if delete.key.isEmpty {
            throw .missingKey
        }
        if let text = request.query.first("cas") {
            delete.mode = .deleteCas
            delete.casIndex = try goUInt(text)
        }
        var command = LogCommand()
        command.kind = .kvDelete(delete)
        return command
    }

    private static func delete(_ request: APIRequest, _ result: LogResult) -> APIResponse {
        guard case .ok(let done)? = result.kind else { return .bool(request, false) }
        let response = APIResponse.bool(request, done)
        // An undo needs the index.
        return request.deletesTree ? response.with("X-Serai-Index", String(result.index)) : response
    }
}

extension APIRequest {
    /// The key or prefix that a path under `/v1/kv/` names: `/a` means `a`, as in Consul's clients. All other names mean
    /// themselves, also `//a`, `%2Fa` and `/a?exact`.
    ///
    /// Consul redirects `a//b/` to `a/b/`. If they were one name, a deletion of `a/$EMPTY/b/` would reach another tree.
    public var keyName: ArraySlice<UInt8> {
        let (name, slash): (ArraySlice<UInt8>, UInt8) = (self.rest, UInt8(ascii: "/"))
        guard name.first == slash, name.dropFirst().first != slash, !self.query.has("exact"),
            let route = self.target.utf8.firstRange(of: "/v1/kv/".utf8),
            self.target.utf8[route.upperBound...].first == slash
        else { return name }
        return name.dropFirst()
    }
}
