import ClusterAPI
import LocalAgent
import Protocol
import Registry
import Units

/// A refused request, with the status and the text that Consul's clients expect.
public struct APIError: Error, Sendable, Equatable {
    public var status: Int
    public var text: String
    /// The value of `Retry-After` in seconds.
    var retryAfter: Int?
    /// True to send `Connection: close`, because the request's body was not read.
    public var closes = false
    /// True when no command of this request was added to the log.
    var isNotPlaced = false
    /// False when the request was refused before its route was determined.
    var isRouted = true
    /// True to add the headers of a read without a leader. Consul does that for refused reads of the catalog and of sessions.
    var isMarked = false
    /// True if the view that was chosen for a read is gone.
    var hasLostView: Bool = false
    /// See `APIResponse.lacksMemory`.
    var lacksMemory: Bool = false

    public init(_ status: Int, _ text: String, retryAfter: Int? = nil) {
        self.status = status
        self.text = text
        self.retryAfter = retryAfter
    }

    /// The same error with the headers that Consul sends even with refused reads.
    public var marked: APIError {
        var error = self
        error.isMarked = true
        return error
    }

    /// The same error for a request whose body is not read.
    var closing: APIError {
        var error: APIError = self
        error.closes = true
        return error
    }

    public var response: APIResponse {
        var response = APIResponse.text(self.status, self.text)
        if let retryAfter = self.retryAfter { response.headers.append(("Retry-After", String(retryAfter))) }
        response.closes = self.closes
        response.isNotPlaced = self.isNotPlaced
        response.lacksMemory = self.lacksMemory
        response.isRouted = self.isRouted
        if self.isMarked { response.mark = ReadHeaders(index: 1, knownLeader: false, lastContact: .zero) }
        return response
    }
}

// Converts the errors of the modules below to statuses and texts. This is the only place for that. The texts are those
// of Consul's HTTP API.
extension APIError {
    public init(_ error: ClusterError) {
        let (status, text): (Int, String) = (error.answer.kind.status, error.answer.text)
        switch error {
        case .overloaded, .unavailable, .shuttingDown: self.init(status, text, retryAfter: 1)
        case .noLeader, .noServers, .notAccepted, .outcomeUnknown, .diskFull, .refused, .notAServer:
            self.init(status, text)
        }
        switch error {
        case .noLeader, .noServers, .notAccepted, .unavailable, .overloaded, .diskFull: self.isNotPlaced = true
        case .outcomeUnknown, .refused, .notAServer, .shuttingDown: break
        }
    }

    /// Makes a call to the cluster, and converts its error.
    public static func converting<Value>(
        _ call: @autoclosure () async throws(ClusterError) -> Value
    ) async throws(APIError) -> Value {
        do { return try await call() } catch { throw APIError(error) }
    }

    public init(_ failure: LogFailure) {
        switch failure.kind {
        // The leader gives this status when it refuses the same write before the log.
        case .failureInvalid where failure.text == CheckCopies.refusal: self.init(400, failure.text)
        case .failureInvalid, .failureNotFound, .failureUnspecified, .UNRECOGNIZED: self.init(500, failure.text)
        case .failureStaleTerm: self.init(500, "the leader changed before the request was applied: \(failure.text)")
        case .failureResultForgotten:
            self.init(500, "outcome unknown: the request was repeated, and the servers no longer have its first result")
        }
    }

    public init(_ error: LocalAgentError) {
        switch error {
        case .invalid(let text): self.init(400, text)
        case .denied(let text): self.init(403, text)
        case .unknownService(let id):
            self.init(404, "Unknown service ID \"\(id)\". Ensure that the service ID is passed, not the service name.")
        case .unknownCheck(let id):
            self.init(404, "Unknown check ID \"\(id)\". Ensure that the check ID is passed, not the check name.")
        case .notTTL(let id): self.init(500, "CheckID \"\(id)\" does not have associated TTL")
        case .serviceOfCheckMissing(let id): self.init(404, "ServiceID \"\(id)\" does not exist")
        case .unknownMember(let name): self.init(500, "agent: No node found with name '\(name)'")
        case .overloaded(let text): self.init(429, text, retryAfter: 1)
        case .failed(let text): self.init(500, text)
        }
    }

    static let missingKey = APIError(400, "Missing key name")
    static let unprintable = {
        var error = APIError(400, "")
        error.isRouted = false
        return error
    }()
    public static let clientGone = APIError(499, "client closed the connection")
}
