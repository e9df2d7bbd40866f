import AccessPolicy
import Audit
import ClusterAPI
import FoundationEssentials
import NIOCore
import NIOPosix
import Protocol
import Synchronization
import Units

/// What a request did, as far as its handler knows. A server also tells it to the agent that forwarded the request,
/// because the agent writes the line.
struct AuditedChange: Sendable, Equatable, Codable {
    var accessor = ""
    var method = ""
    /// The name of what was written. Empty if the path says it.
    var resource = ""
    var index: UInt64 = 0
    /// True when certainly nothing has changed.
    var isUnchanged = false
    /// True when the caller lacked a right, although the status is not 403.
    var isRefused = false
}

extension AuditedChange {
    /// The value of `ForwardedHeader.audit`.
    var text: String { String(decoding: (try? JSONEncoder().encode(self)) ?? Data(), as: UTF8.self) }

    /// Nil if a server of another version has written something else.
    init?(text: String) {
        guard let change = try? JSONDecoder().decode(Self.self, from: Data(text.utf8)) else { return nil }
        self = change
    }
}

/// Collects this while the request is processed. Handlers and the answer may be on different threads.
public final class AuditNote: Sendable {
    private struct State {
        var change = AuditedChange()
        var wasTried = false
        /// The last one that was sent to the log.
        var command: LogCommand?
    }

    private let state = Mutex(State())

    var change: AuditedChange { self.state.withLock { $0.change } }
    /// True if a command was on its way to the log.
    var wasTried: Bool { self.state.withLock { $0.wasTried } }

    public func refuse() { self.state.withLock { $0.change.isRefused = true } }

    /// For a request that has ended before it wrote anything.
    public func keep() { self.state.withLock { $0.change.isUnchanged = true } }

    /// For a login: the new token stands for the caller.
    public func identify(_ accessor: String, by method: String) {
        self.state.withLock { ($0.change.accessor, $0.change.method) = (accessor, method) }
    }

    func begin(_ command: LogCommand? = nil) { self.state.withLock { ($0.wasTried, $0.command) = (true, command) } }

    func record(_ result: LogResult, of command: LogCommand? = nil) {
        let isUnchanged =
            switch result.kind {
            case .ok(false)?: true
            case .failure(let failure)?: failure.kind != .failureResultForgotten
            case .txn(let txn)?: !txn.errors.isEmpty
            default: false
            }
        self.state.withLock { state in
            state.change.isUnchanged = isUnchanged
            if isUnchanged { return }
            state.change.index = result.index
            // The path does not always contain the name, for example when something is created.
            switch (command ?? state.command)?.kind {
            case .documentPut(let put)?: state.change.resource = put.name
            case .documentDelete(let delete)?: state.change.resource = delete.name
            case .sessionCreate?: if case .sessionID(let id)? = result.kind { state.change.resource = id }
            default: break
            }
        }
    }
}

/// A request that may change something, from its beginning to its line in the audit file.
struct AuditedRequest: Sendable {
    private let api: HTTPAPI
    /// Nil if only the agent that forwarded the request writes a line.
    private let trail: AuditTrail?
    private let isAdmitted: Bool
    private let note = AuditNote()
    private let token: String
    private let caller: Caller?
    private let event: AuditEvent
    /// True if a request of this route changes nothing unless it writes to the log through `propose` or `documents`.
    private let usesLog: Bool

    /// Throws if the audit file has no room for the line of a change. Then nothing has happened yet.
    init(_ api: HTTPAPI, _ request: inout APIRequest, _ trail: AuditTrail?) throws(APIError) {
        let event = api.auditEvent(request, .done)
        self.api = api
        self.trail = trail
        self.token = request.token
        self.caller = api.callers.known(request.token)
        self.event = event
        self.usesLog = request.route.map { !$0.isLocal && $0.usesLog } ?? false
        // Without its heartbeats, a healthy service would be taken for a dead one.
        self.isAdmitted = trail?.isEnforced == true && !event.isRoutine
        if self.isAdmitted, let trail {
            do throws(AuditFailure) { try trail.admit() } catch {
                var refusal = APIError(503, error.description, retryAfter: 1)
                refusal.isNotPlaced = true
                throw refusal
            }
        }
        request.auditNote = self.note
    }

    /// For a request that will begin again.
    func withdraw() { if self.isAdmitted { self.trail?.withdraw() } }

    /// Writes the line. `reply` gets the answer when the client may have it: in enforced mode, that is when the line is on
    /// the disk. It may be called on any thread.
    func end(_ response: APIResponse, _ reply: @escaping @Sendable (APIResponse) -> Void) {
        var response = response
        let change = self.change(response)
        guard let trail else {
            response.audited = change
            return reply(response)
        }
        // Only for this process.
        response.audited = nil
        guard let event = self.event(response, change) else {
            self.withdraw()
            return reply(response)
        }
        guard trail.isEnforced, event.outcome != .refused else {
            trail.write(event, isAdmitted: self.isAdmitted)
            return reply(response)
        }
        let answer = OneAnswer(reply)
        let time = TimeAmount.nanoseconds(Int64(clamping: self.api.settings.writeTimeout.rawValue))
        // A disk may hang.
        let end = MultiThreadedEventLoopGroup.singleton.any().scheduleTask(in: time) {
            answer.send(Self.unwritten.response)
        }
        trail.write(event, isAdmitted: self.isAdmitted) { [response] isWritten in
            end.cancel()
            answer.send(isWritten || event.isRoutine ? response : Self.unwritten.response)
        }
    }

    /// Sends the first answer and drops any other.
    private final class OneAnswer: Sendable {
        private let reply: Mutex<(@Sendable (APIResponse) -> Void)?>
        init(_ reply: @escaping @Sendable (APIResponse) -> Void) { self.reply = Mutex(reply) }

        func send(_ response: APIResponse) {
            let reply = self.reply.withLock { reply in
                defer { reply = nil }
                return reply
            }
            reply?(response)
        }
    }

    private static let unwritten = APIError(
        500, "the request was processed, but the audit file did not take its line: check whether the change was made")

    private func change(_ response: APIResponse) -> AuditedChange {
        // An agent's server knows more.
        if let audited = response.audited { return audited }
        var change = self.note.change
        // A request may delete its own token, and a token may be unknown here until the request has been processed.
        if change.accessor.isEmpty, let caller = self.caller ?? self.api.callers.known(self.token) {
            (change.accessor, change.method) = (caller.accessor, caller.method)
        }
        if response.isNotPlaced || self.usesLog && !self.note.wasTried { change.isUnchanged = true }
        return change
    }

    /// Nil if the request neither changed anything nor was refused.
    private func event(_ response: APIResponse, _ change: AuditedChange) -> AuditEvent? {
        var event = self.event
        event.status = response.status
        event.accessor = change.accessor
        event.method = change.method
        event.index = change.index
        if !change.resource.isEmpty, !event.resource.contains(change.resource) {
            event.resource += (event.resource.isEmpty ? "" : " ") + change.resource
        }
        if response.isRefusal || change.isRefused {
            event.outcome = .refused
        } else if change.isUnchanged {
            return nil
        } else if response.status >= 500 {
            event.outcome = .unknown
        } else if !(200..<300).contains(response.status) {
            return nil
        }
        return event
    }
}

extension Route {
    /// The routes of events and of the servers themselves do more than to write to the log.
    fileprivate var usesLog: Bool {
        switch self.subject {
        case .key, .session, .service, .node, .query, .config, .intention, .acl: true
        case .agent, .event, .operator, .status: false
        }
    }
}

extension APIResponse {
    /// True if the client lacked a right, or sent a token that nobody knows.
    var isRefusal: Bool {
        if self.status == 403 { return true }
        return self.status == 429
            && self.body.readableBytesView.elementsEqual(AccessRefusal.tooManyUnknownTokens.text.utf8)
    }
}
