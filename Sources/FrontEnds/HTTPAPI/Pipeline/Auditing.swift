import AccessPolicy
import Audit
import ClusterAPI
import NIOCore
import Protocol
import Threads
import Units

// Which requests get a line in the audit file: those that changed something, and those that were refused. Reads that are
// permitted pass by here without any work.
extension HTTPAPI {
    /// Nil if this process writes no line for the request, whatever becomes of it.
    private func trail(for request: APIRequest) -> AuditTrail? {
        // An agent with an audit file writes the line itself. Requests from within this process have no client.
        let isOwn = request.isFromAgent ? !request.isAuditedByAgent : request.origin == nil
        return isOwn ? self.audit : nil
    }

    /// True if the request may change something and somebody writes a line about it.
    func isAudited(_ request: APIRequest) -> Bool {
        if self.audit == nil, !request.isAuditedByAgent { return false }
        return request.mayChange && (request.isAuditedByAgent || self.trail(for: request) != nil)
    }

    func respondAudited(to request: APIRequest) async -> APIResponse {
        var request = request
        switch self.begin(&request) {
        case .failure(let error):
            self.note(request, error.response)
            return error.response
        case .success(let audited):
            let response = await self.respondUnaudited(to: request)
            return await withCheckedContinuation { answer in audited.end(response) { answer.resume(returning: $0) } }
        }
    }

    /// The fast path. `reply` is called on `loop`.
    func respondAudited(
        to request: APIRequest, _ loop: any EventLoop, _ reply: @escaping @Sendable (APIResponse) -> Void
    ) -> Bool {
        var request = request
        switch self.begin(&request) {
        case .failure(let error):
            self.note(request, error.response)
            reply(error.response)
            return true
        case .success(let audited):
            let isAnswered = self.respondUnaudited(to: &request, loop) { response in
                audited.end(response) { response in loop.run { reply(response) } }
            }
            if !isAnswered { audited.withdraw() }
            return isAnswered
        }
    }

    private func begin(_ request: inout APIRequest) -> Result<AuditedRequest, APIError> {
        do throws(APIError) {
            return .success(try AuditedRequest(self, &request, self.trail(for: request)))
        } catch {
            return .failure(error)
        }
    }

    /// Call this for each answer to a request that can't change anything.
    func auditRefusal(_ request: APIRequest, _ response: APIResponse) {
        guard response.isRefusal, !request.mayChange, let trail = self.trail(for: request) else { return }
        if request.isFromAgent, request.route?.audit == .internalCall { return }
        // A stream consists of requests that pass here, too.
        if !request.query.isEmpty, request.query.has("stream") { return }
        var event = self.auditEvent(request, .refused)
        event.status = response.status
        let change = response.audited ?? self.refusedCaller(request)
        (event.accessor, event.method) = (change.accessor, change.method)
        trail.write(event)
    }

    /// Tells an agent who was refused, for its own line.
    func describeRefusal(_ request: APIRequest, _ response: APIResponse) -> APIResponse {
        guard request.isAuditedByAgent, response.audited == nil, response.isRefusal else { return response }
        var response = response
        response.audited = self.refusedCaller(request)
        return response
    }

    private func refusedCaller(_ request: APIRequest) -> AuditedChange {
        let caller = self.callers.known(request.token)
        return AuditedChange(accessor: caller?.accessor ?? "", method: caller?.method ?? "")
    }

    func auditEvent(_ request: APIRequest, _ outcome: AuditEvent.Outcome) -> AuditEvent {
        let path = request.cleanPath
        let matched = self.routes.entry(for: path)?.pattern.count ?? path.count
        let action = "\(request.method.name) \(String(decoding: path[..<matched], as: UTF8.self))"
        var event = AuditEvent(.http, outcome, action: action)
        if let route = request.route, let name = self.otherDatacenter(of: request, route),
            self.cluster.otherDatacenters.contains(name)
        {
            event.action += " in \(name)"
        }
        // If the request changes a token, the server says its public name.
        if self.routes.secretStart(in: path) == nil {
            event.resource = String(decoding: path[matched...], as: UTF8.self)
        }
        if event.resource.isEmpty { event.resource = AuditedNames.of(request) }
        event.address = request.client.address
        event.agent = request.isFromAgent ? request.origin ?? "" : ""
        event.isRoutine = outcome != .refused && request.route?.audit == .routine
        return event
    }
}

extension APIRequest {
    /// False for reads, including those that have another method because of their body.
    var mayChange: Bool {
        switch self.route?.audit {
        case .change, .routine: true
        case .read, .internalCall: false
        case nil: !self.method.isRead && self.method != .options
        }
    }
}

/// Finds the names in a body, for requests whose path has none.
enum AuditedNames {
    /// In this order. None of these fields can hold a value or a secret.
    private static let names = [
        "Kind", "Node", "SourceName", "DestinationName", "AuthMethod", "Name", "ServiceID", "CheckID", "ID", "Key",
        "Service", "KV",
    ]
    private static let bodyMax = 65_536
    private static let operationsMax = 8

    static func of(_ request: APIRequest) -> String {
        let size = request.body.readableBytes
        guard request.mayChange, size > 0, size <= self.bodyMax, let body = try? request.json() else { return "" }
        guard case .array(let operations) = body else { return self.of(body) }
        let shown = operations.prefix(self.operationsMax).map { self.of($0) }.filter { !$0.isEmpty }
        return shown.joined(separator: ", ") + (operations.count > self.operationsMax ? ", …" : "")
    }

    private static func of(_ body: JSONValue) -> String {
        guard case .object(let fields) = body else { return "" }
        let found = self.names.compactMap { name in
            fields.first { equalsIgnoringCase($0.name.utf8, name.utf8) }.map { $0.value.text ?? self.of($0.value) }
        }
        return found.filter { !$0.isEmpty }.joined(separator: " ")
    }
}
