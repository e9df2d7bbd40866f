import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import Logging
import NIOCore
import Registry

/// What client agents ask about tokens. They decide about their own routes with the same rules as servers.
enum CallerHandlers {
    /// The rights of the request's own token.
    static func caller(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard api.callers.isEnabled else { throw APIError(401, "ACL support disabled") }
        // Another server may have told the agent about a change that this one has not applied yet.
        let since = UInt64(request.query.first(CallerQuestions.since) ?? "") ?? 0
        if try (api.server.currentView?.registry.accessIndex ?? 0) < since { _ = try await api.view(.default) }
        return APIResponse(content: .json, body: ByteBuffer(bytes: try await api.identify(request).wire))
    }

    /// Which of the tokens that an agent knows have ended or have other rights.
    static func outdated(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent else { throw APIError(403, "only agents can use this route") }
        guard let callers = api.callers as? ServerCallers else { throw APIError(401, "ACL support disabled") }
        guard let proofs = TokenProof.list(Array(request.body.readableBytesView)) else {
            throw APIError(400, "Request decode failed: not a list of at most \(TokenProof.mostInQuestion) tokens")
        }
        var view = try await api.view(.stale)
        if view.registry.accessIndex < UInt64(request.query[CallerQuestions.since]) ?? 0 {
            view = try await api.view(.default)
        }
        let index: UInt64 = UInt64(request.query[CallerQuestions.rightAt]) ?? 0
        guard
            let outdated = await OneProcessor.shared.run({ [view] in callers.outdated(proofs, rightAt: index, in: view)
            })
        else { throw .clientGone }
        if !outdated.isEmpty {
            api.logger.debug(
                "an agent knows tokens that have ended or changed",
                metadata: ["agent": "\(request.origin ?? "")", "tokens": "\(outdated.count)"])
        }
        return APIResponse(content: .plain, body: ByteBuffer(bytes: TokenProof.bytes(outdated)))
    }

    /// The index of the last change of tokens, policies and roles. Agents wait for the next one.
    static func index(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let mode = api.callers.isEnabled ? api.defaultPolicy : AccessMode.off.rawValue
        let reply: (Shown<UInt64>, ReadHeaders) -> APIResponse = { _, mark in
            APIResponse.json(request, mark: mark) { writer in writer.object { _ in } }.with(AccessMode.header, mode)
        }
        guard let believed = request.query.first(AccessMode.parameter), believed != mode else {
            let lines = request.body.readableBytesView.split(separator: 0x0A, maxSplits: TokenProof.mostInWait)
            guard request.isFromAgent, request.query.has(CallerQuestions.only), lines.count <= TokenProof.mostInWait
            else { return try await api.read(request, { $0.accessChanges }, reply) }
            let accessors: [String] = lines.map { String(decoding: $0, as: UTF8.self) }
            let known: UInt64 = UInt64(request.query["index"]) ?? 0
            return try await api.read(request, { $0.accessChanges(ofTokens: accessors, after: known) }, reply)
        }
        // This server has started with other settings than the agent knows.
        let view = try await api.view(.stale)
        let changes = view.registry.accessChanges
        return reply(changes.value, ReadHeaders(view, index: changes.index))
    }
}

/// After the change of a common policy, thousands of agents ask at once. The other processors stay free for leases and requests.
private actor OneProcessor {
    static let shared: OneProcessor = .init()

    /// Nil if the task was cancelled while it waited.
    func run<Value: Sendable>(_ work: @Sendable () -> Value) -> Value? { Task.isCancelled ? nil : work() }
}
