import JSON
import KubeMapping

public enum KubeError: Error, Sendable, Equatable, CustomStringConvertible {
    case notInPod
    /// The API server may have carried the request out all the same.
    case unanswered(String)
    /// `retryAfter` is in seconds.
    case refused(status: Int, message: String, retryAfter: Int?)
    case unreadable(String)
    case tooLarge

    /// - Parameter body: a `Status` object. A proxy or the API server's rate limit sends plain text instead.
    init(status: Int, body: JSONValue, retryAfter: Int? = nil) {
        self = .refused(
            status: status, message: String((body["message"].text ?? "no reason").prefix(1024)),
            retryAfter: retryAfter ?? body["details"]["retryAfterSeconds"].integer.map { Int($0) })
    }

    public var status: Int? { if case .refused(let status, _, _) = self { status } else { nil } }

    /// How long the API server asks us to wait, at most a minute.
    var pause: Duration? {
        guard case .refused(_, _, let seconds?) = self else { return nil }
        return .seconds(min(max(seconds, 1), 60))
    }

    public var description: String {
        switch self {
        case .notInPod: "KUBERNETES_SERVICE_HOST is not set: run this in a pod"
        case .tooLarge: "the response of Kubernetes' API server has more than \(KubeClient.mostBytes >> 20) MiB"
        case .unanswered(let reason): "Kubernetes' API server does not respond: \(reason)"
        case .refused(let status, let message, _): "Kubernetes' API server responds with \(status): \(message)"
        case .unreadable(let reason): "the response of Kubernetes' API server can't be read: \(reason)"
        }
    }
}
