import NIOCore
import NIOPosix

/// The event loops for connections between nodes. No client's socket is on them. Like the shared group, they start at their
/// first use and last as long as the process.
enum ClusterLoops {
    /// They also send views to thousands of agents, so there are as many as for clients.
    static let ofServer: any EventLoopGroup = MultiThreadedEventLoopGroup(
        numberOfThreads: NIOSingletons.groupLoopCountSuggestion)
    /// Only servers use it. Behind the handshakes of thousands of agents, heartbeats would come seconds late.
    static let ofRaft: any EventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    static let ofAgent: any EventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
}
