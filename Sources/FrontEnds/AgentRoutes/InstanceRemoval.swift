import APIAnswers
import AccessPolicy
import Certificates
import ClusterAPI
import HTTPAPI
import JSON
import NIOCore
import Protocol
import Registry
import Threads
import Units

/// `PUT /v1/catalog/remove` removes an instance from the catalog and from its agent, which would otherwise put it back.
struct InstanceRemoval {
    private let api: HTTPAPI
    private let request: APIRequest
    private let instance: ServiceInstance

    /// An agent hears of an order with its next lease, after at most 4 s.
    private static let patience: Nanoseconds = .seconds(8)

    static func answer(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let (node, id): (String, String) = try request.decode { json throws(JSONError) in try Self.decode(json) }
        let registry: Registry = try await api.view(.default).registry
        try request.require(.read(.node, node))
        guard let instance = registry.instance(id, onNode: node) else {
            throw APIError(
                404,
                "The catalog has no instance with the ID \"\(id)\" on \"\(node)\". /v1/catalog/node/NAME lists the IDs")
        }
        // The usual refusal would tell the name of a hidden service.
        guard request.caller.permits(.read(.service, instance.name)) else {
            throw APIError(
                403, "Permission denied: the token lacks permission 'service:write' on the service of this instance")
        }
        try request.require(.write(.service, instance.name))
        let answer: RemovalAnswer = try await Self(api: api, request: request, instance: instance).run(in: registry)
        return .json(request, encoding: answer)
    }

    /// `NodePath.removals`: a client agent reports outcomes, and gets its open orders.
    static func exchange(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent, let node = request.origin else {
            throw APIError(403, "only agents can use this route")
        }
        guard let reported = MeshWire.decode([RemovalOrder].self, request.body.readableBytesView),
            reported.count <= RemovalOrder.mostPerNode
        else { throw APIError(400, "Request decode failed: not the outcomes of removals") }
        do throws(ClusterError) {
            let open: [RemovalOrder] = try await api.cluster.openRemovals(reporting: reported, of: node)
            return APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(open)))
        } catch {
            throw APIError(error)
        }
    }

    /// Another field, such as `CheckID` or `Datacenter`, would mean another removal than this one.
    private static func decode(_ json: JSONValue) throws(JSONError) -> (String, String) {
        let fields = try JSONFields(json, type: "RemoveRequest")
        if case .object(let all) = json,
            let other = all.first(where: { !["node", "serviceid"].contains($0.name.asciiLowercased) })
        {
            throw JSONError("unknown field \"\(other.name.prefix(64))\": send only Node and ServiceID")
        }
        let (node, id): (String, String) = (try fields.string("Node"), try fields.string("ServiceID"))
        if node.isEmpty || id.isEmpty { throw JSONError("\(node.isEmpty ? "Node" : "ServiceID") is missing") }
        return (node, id)
    }

    private func run(in registry: Registry) async throws(APIError) -> RemovalAnswer {
        let (id, node): (String, String) = (self.instance.id, self.instance.node)
        guard let life = registry.check(Registry.agentCheckID, onNode: node) else {
            try await self.deregister(id)
            return RemovalAnswer(isPending: false)
        }
        if self.api.cluster.identity.clusterServices.contains(id), registry.instance("consul", onNode: node) != nil {
            throw self.refusal("it stands for a server. Run serai leave there, or serai force-leave")
        }
        guard RemovalOrder.documents(on: node, in: registry).count < RemovalOrder.mostPerNode else {
            throw APIError(
                429, "Too many removals wait for the agent of \"\(node)\". If it is gone, run serai force-leave -prune",
                retryAfter: 5)
        }
        let order = RemovalOrder(
            id: id, service: self.instance.name, time: SystemClock.wallTime(), isAwaited: life.status != .critical)
        let slot: Quota.Reservation = try self.api.startWaiting(self.request)
        defer { withExtendedLifetime(slot) {} }
        _ = try await self.api.write(self.request, needs: nil) { store throws(ClusterError) in
            try await store.put(order.document(on: node))
        }
        if order.isAwaited {
            try await self.finish(order)
        } else {
            try await self.deregister(id)
            if let sidecar = registry.instance("\(id)-sidecar-proxy", onNode: node), sidecar.proxiedInstance == id,
                self.request.caller.permits(.write(.service, sidecar.name))
            {
                try await self.deregister(sidecar.id)
            }
        }
        return RemovalAnswer(isPending: !order.isAwaited)
    }

    private func finish(_ order: RemovalOrder) async throws(APIError) {
        let server: any ServerAPI = try self.api.server
        // This has a task of its own, so that it deletes the order also after the client has gone.
        let waiting = Task { [instance = self.instance, now = self.api.surroundings.now] in
            try await Self.outcome(of: order, for: instance, at: server, now: now)
        }
        let outcome: RemovalOrder.Outcome?
        do { outcome = try await waiting.value } catch {
            throw (error as? ClusterError).map { APIError($0) } ?? APIError(500, "\(error)")
        }
        switch outcome {
        case .removed?: break
        case .unknown?: try await self.deregister(order.id)
        case .refused(let reason)?: throw self.refusal(reason)
        case nil:
            throw APIError(
                504,
                "The agent of \"\(self.instance.node)\" has not confirmed the removal. Try again")
        }
    }

    /// Waits for the agent, and deletes the order. Nil if the time is over.
    private static func outcome(
        of order: RemovalOrder, for instance: ServiceInstance, at server: any ServerAPI, now: @Sendable () -> Instant
    ) async throws(ClusterError) -> RemovalOrder.Outcome? {
        let (name, end): (String, Instant) = (order.document(on: instance.node).name, now() + Self.patience)
        var outcome: RemovalOrder.Outcome?
        while true {
            let registry: Registry = try await server.view(.default, timeout: .seconds(5)).registry
            let stored: Answer<Document?> = registry.document(RemovalOrder.kind, namedExactly: name)
            // A second request for the instance replaces the order. Both get its outcome, and its sender deletes it.
            let newest: RemovalOrder? = stored.value.flatMap { RemovalOrder($0) }
            let isGone: Bool = registry.instance(order.id, onNode: instance.node)?.createIndex != instance.createIndex
            if newest?.service == order.service { outcome = newest?.outcome ?? outcome }
            if isGone, outcome == .unknown || outcome == nil && newest == nil { outcome = .removed }
            if now() >= end || outcome != nil && (outcome != .removed || isGone) {
                if newest?.time == order.time {
                    _ = try await DocumentStore(server)
                        .delete(RemovalOrder.kind, name, ifModifiedAt: stored.value?.modifyIndex)
                }
                return outcome
            }
            try await server.waitForChange(
                of: stored.watch + ViewTopic.node(named: instance.node).watch, after: registry.appliedIndex,
                timeout: end.since(now()))
        }
    }

    private func deregister(_ id: String) async throws(APIError) {
        var command = LogCommand()
        command.deregister.node = self.instance.node
        command.deregister.serviceID = id
        _ = try await self.api.propose(command, self.request)
    }

    private func refusal(_ reason: String) -> APIError {
        APIError(409, "The instance \"\(self.instance.id)\" stays on \"\(self.instance.node)\": \(reason.prefix(4096))")
    }
}
