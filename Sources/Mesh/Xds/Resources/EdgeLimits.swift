import EnvoyMessages
import EnvoyProtocol
import SwiftProtobuf
import Units

/// Limits for unknown clients of a gateway, based on Envoy's guide "Configuring Envoy as an edge proxy". The bootstrap
/// limits the total number of connections and the memory. Two limits of the guide are left out. A time limit for whole
/// requests would abort long uploads. A limit of 100 streams would block gRPC clients that have more open.
enum EdgeLimits {
    static let headersTimeout = Nanoseconds.seconds(30)
    static let connectionIdleTimeout = Nanoseconds.seconds(3600)
    /// How long a mesh gateway waits for the server name of a connection.
    static let helloTimeout: Nanoseconds = .seconds(5)
    /// The connections of one server name at a mesh gateway. So neither one name nor a loop takes all that the bootstrap allows.
    static let relayedConnections: Int = 10_000
    static let streams: UInt32 = 1024
    /// How many bytes an HTTP/2 client may send ahead, per stream and per connection.
    static let streamWindow: UInt32 = 64 * 1024
    static let connectionWindow: UInt32 = 1024 * 1024
}

extension EnvoyHttpConnectionManager {
    mutating func limitEdge() {
        // Tell services the address of the client's connection.
        self.useRemoteAddress = Google_Protobuf_BoolValue(true)
        self.requestHeadersTimeout = Google_Protobuf_Duration(EdgeLimits.headersTimeout)
        self.commonHTTPProtocolOptions.idleTimeout = Google_Protobuf_Duration(EdgeLimits.connectionIdleTimeout)
        self.http2ProtocolOptions.limitEdge()
    }
}

extension EnvoyHttp2ProtocolOptions {
    fileprivate mutating func limitEdge() {
        self.maxConcurrentStreams = Google_Protobuf_UInt32Value(EdgeLimits.streams)
        self.initialStreamWindowSize = Google_Protobuf_UInt32Value(EdgeLimits.streamWindow)
        self.initialConnectionWindowSize = Google_Protobuf_UInt32Value(EdgeLimits.connectionWindow)
    }
}
