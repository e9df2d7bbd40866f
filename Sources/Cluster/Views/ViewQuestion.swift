import ClusterAPI
import Protocol
import Registry
import Units

/// A request for the changes of one view.
package struct ViewQuestion: Sendable {
    package let number: UInt64
    package let topic: ViewTopic
    package let request: PeerRequest
    /// How long to wait before it is sent.
    package let pause: Nanoseconds
    package let timeout: Nanoseconds
    /// What the agent has.
    package let rows: PartialRegistry

    /// What a server has said.
    package struct Reply: Sendable {
        package enum Content {
            /// With the new rows, or with nil if nothing has changed.
            case state(PeerViewAnswer, PartialRegistry?)
            /// The difference does not lead to the server's state.
            case mismatch
            case refused(ClusterError, isUnknownTopic: Bool)
            /// A server of an older version has waited in vain to reach the agent's index.
            case tooOld
            /// Another attempt may help.
            case failed(ClusterError)
        }

        package let content: Content

        package init(content: Content) { self.content = content }
    }
}
