/// A request that changed something or was refused, as the audit file describes it. It contains names, never values,
/// tokens or bodies.
public struct AuditEvent: Sendable, Hashable {
    public enum Interface: String, Sendable { case http, dns, xds, rpc }

    public enum Outcome: String, Sendable {
        case done
        case refused
        /// The request failed in a way that does not tell whether the change was made.
        case unknown
    }

    public var interface: Interface
    public var outcome: Outcome
    /// What was asked for: `PUT /v1/kv/`, `A`.
    public var action: String
    /// The object of the action: a key, a service, a node. Empty if the action says it all.
    public var resource: String
    /// The public name of the caller's token. Empty without a token, or for an unknown one.
    public var accessor = ""
    /// The auth method through which the caller logged in.
    public var method = ""
    /// The client's address. Empty for a Unix socket.
    public var address = ""
    /// The agent that forwarded the request, if it keeps no audit file itself.
    public var agent = ""
    /// The HTTP status. 0 for other interfaces.
    public var status = 0
    /// The index of the log entry with the change. 0 if it is not known here.
    public var index: UInt64 = 0
    /// True for a report that programs repeat all the time, such as the heartbeat of a check. Equal ones are counted, as
    /// equal refusals are.
    public var isRoutine = false

    public init(_ interface: Interface, _ outcome: Outcome, action: String, resource: String = "") {
        self.interface = interface
        self.outcome = outcome
        self.action = action
        self.resource = resource
    }

    /// The event without the bytes that no line has room for. Queues and tables keep this form.
    var shortened: AuditEvent {
        func cut(_ text: String) -> String {
            if text.utf8.count <= AuditChain.lineMax { return text }
            return String(decoding: text.utf8.prefix(AuditChain.lineMax), as: UTF8.self)
        }
        var event: AuditEvent = self
        (event.action, event.resource) = (cut(self.action), cut(self.resource))
        (event.method, event.address) = (cut(self.method), cut(self.address))
        return event
    }

    /// True if one line may stand for several equal events.
    var isCountable: Bool { self.outcome == .refused || self.isRoutine }
}

/// The content of one line.
public enum AuditRecord: Sendable, Equatable {
    /// - since: the time of the first of `count` equal events, if there are several.
    case request(AuditEvent, count: Int = 1, since: UInt64? = nil)
    /// The agent begins to write. `torn` is the length of an incomplete line before this one.
    case opened(torn: Int)
    case closed
    /// This number of lines could not be written since that time.
    case missing(Int, since: UInt64, reason: String)
}
