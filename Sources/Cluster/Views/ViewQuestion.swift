import ClusterAPI
import Protocol
import Registry
import Units

/// A registry consists of dozens of references. Views and questions are copied often, so they hold their rows through one.
final class SharedRows: Sendable {
    let rows: PartialRegistry

    init(_ rows: PartialRegistry = PartialRegistry()) { self.rows = rows }
}

/// A request for the changes of one view, or a comparison of the hashes of several.
public struct ViewQuestion: Sendable {
    /// The most views in a comparison. With the longest keys, it has 1 MiB.
    public static let comparedMax: Int = 256

    public let number: UInt64
    public let topic: ViewTopic
    public let request: PeerRequest
    /// How long to wait before it is sent.
    public let pause: Nanoseconds
    public let timeout: Nanoseconds
    let shared: SharedRows
    /// The topics of a comparison, in the order of the request. `topic` is the first.
    var compared: [ViewTopic] = []
    /// The rows that the agent has.
    public var rows: PartialRegistry { self.shared.rows }

    /// What a server has said.
    public struct Reply: Sendable {
        public enum Content: Sendable {
            /// The answer with the new rows, or with nil if nothing has changed.
            case state(PeerViewAnswer, PartialRegistry?)
            /// The difference does not lead to the server's state.
            case mismatch
            case refused(ClusterError)
            /// The question has failed. Another attempt may help.
            case failed(ClusterError)
        }

        public let content: Content

        public init(content: Content) { self.content = content }
    }
}
