import EnvoyProtocol
import SwiftProtobuf

/// A decoded message of a client.
struct AdsMessage: Sendable {
    /// Clients send this in the first message or in all messages.
    var proxy: ProxyNode?
    /// Nil for an unsupported type. Such requests get no answer.
    var request: AdsRequest?
}

/// What a proxy reports about itself.
struct ProxyNode: Sendable, Equatable {
    /// The id of its registration.
    var id: String
    /// Envoy's version, such as `1.40.0`. "" if the proxy does not report it.
    var version = ""
    /// True if the `DrainFilter` has no effect on it, but it can limit the age of connections without losing a request.
    var needsAgeLimit: Bool = false
    /// True if its idle timeout begins before a connection is open.
    var idlesWhileConnecting: Bool = false
    /// True if it survives a `RevocationFilter`. Its bootstrap says that its process may run V8. Before 1.38, V8 crashes a thread
    /// that is older than the first module, on processors with memory protection keys.
    var runsWasm: Bool = false

    init(id: String) { self.id = id }

    init(_ node: EnvoyNode) {
        self.id = String(node.id.prefix(512))
        if case .userAgentBuildVersion(let build) = node.userAgentVersionType {
            self.version = "\(build.version.majorNumber).\(build.version.minorNumber).\(build.version.patch)"
            self.needsAgeLimit = build.version.majorNumber == 1 && (32...36).contains(build.version.minorNumber)
            self.idlesWhileConnecting = build.version.majorNumber == 1 && build.version.minorNumber < 38
            self.runsWasm =
                node.metadata.fields["serai_wasm"]?.boolValue == true
                && (build.version.majorNumber, build.version.minorNumber) >= (1, 38)
        }
    }
}

extension AdsSession.Variant {
    /// The first request of an Envoy has 61 KB. Nearly all of that is a list that is not needed.
    func request(_ bytes: [UInt8]) throws(XdsError) -> AdsMessage {
        var options = BinaryDecodingOptions()
        options.discardUnknownFields = true
        do {
            switch self {
            case .incremental:
                let message = try EnvoyDeltaDiscoveryRequest(serializedBytes: bytes, options: options)
                return AdsMessage(
                    proxy: message.hasNode ? ProxyNode(message.node) : nil, request: AdsRequest(message))
            case .whole:
                let message = try EnvoyDiscoveryRequest(serializedBytes: bytes, options: options)
                return AdsMessage(
                    proxy: message.hasNode ? ProxyNode(message.node) : nil, request: AdsRequest(message))
            }
        } catch {
            throw .badRequest("the request is not a discovery request")
        }
    }

    func bytes(_ response: AdsResponse, for proxy: ProxyNode?) throws(XdsError) -> [UInt8] {
        do {
            var response: AdsResponse = proxy?.needsAgeLimit == true ? try response.withAgeLimit() : response
            if proxy?.idlesWhileConnecting == true { response = try response.withAgeForIdleTime() }
            switch self {
            case .incremental: return try response.delta.serializedBytes()
            case .whole: return try response.whole.serializedBytes()
            }
        } catch {
            throw .overloaded("the configuration is too large to be sent: \(error)")
        }
    }
}
