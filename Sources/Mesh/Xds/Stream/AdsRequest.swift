import EnvoyProtocol
import FoundationEssentials
import SwiftProtobuf

/// A client's request, in either variant of the protocol.
public struct AdsRequest: Sendable, Equatable {
    public var type: ResourceType
    /// Names of resources. In the variant `whole`, these are all that the client wants. Otherwise they are additional ones.
    public var subscribe: [String] = []
    /// Used only in the incremental variant.
    public var unsubscribe: [String] = []
    /// The versions that the client already has. Sent in the first request of a type after a reconnect.
    public var versions: [String: String] = [:]
    /// The nonce of the response that this request refers to. "" if there is none.
    public var nonce = ""
    /// Why the client refused that response. Nil if it accepted it.
    public var refusal: String?

    public init(type: ResourceType) { self.type = type }

    /// Nil for an unsupported type.
    init?(_ request: EnvoyDeltaDiscoveryRequest) {
        guard let type = ResourceType(url: request.typeURL) else { return nil }
        self.type = type
        self.subscribe = request.resourceNamesSubscribe
        self.unsubscribe = request.resourceNamesUnsubscribe
        self.versions = request.initialResourceVersions
        self.nonce = request.responseNonce
        if request.hasErrorDetail { self.refusal = Self.text(request.errorDetail) }
    }

    init?(_ request: EnvoyDiscoveryRequest) {
        guard let type = ResourceType(url: request.typeURL) else { return nil }
        self.type = type
        self.subscribe = request.resourceNames
        self.nonce = request.responseNonce
        if request.hasErrorDetail { self.refusal = Self.text(request.errorDetail) }
    }

    /// The reason, in one line. A client may send a text of any length, so limit what is kept.
    private static func text(_ status: GoogleStatus) -> String {
        let lines = status.message.split(whereSeparator: \.isNewline)
        if lines.isEmpty { return "refused with code \(status.code)" }
        // Envoy prints all of an invalid resource, before or after the reason.
        for line in lines {
            guard let start = line.firstRange(of: "Proto constraint validation failed")?.lowerBound else { continue }
            let reason = line[start...]
            let end = reason.firstRange(of: "): ").map { reason.index(after: $0.lowerBound) } ?? reason.endIndex
            return String(reason[..<end].prefix(4096))
        }
        return String(lines.joined(separator: " ").prefix(4096))
    }
}

/// A response to a client.
public struct AdsResponse: Sendable {
    public var type: ResourceType
    public var nonce: String
    public var resources: [EncodedResource]
    /// The names of removed resources. Used only in the incremental variant.
    public var removed: [String]
    /// The names of the resources that the client does not have in any version.
    var new: Set<String>
    /// The names of the listeners that don't share their ports.
    var exclusive: Set<String> = []

    public var messages: [EnvoyResource] {
        self.resources.map { resource in
            var message = resource.message
            if let earlier = resource.generations?.earlier, !earlier.isEmpty {
                message.resource.value = earlier.reduce(into: message.resource.value) { $0.append($1.bytes) }
            }
            if resource.namesFiles { message.resource.value.append(contentsOf: Self.randomPassword()) }
            if resource.namesHosts, self.new.contains(resource.name) {
                message.resource.value.append(contentsOf: Self.withoutWarming)
            }
            return message
        }
    }

    /// Envoy waits for the first lookup of a cluster's names. A changed cluster needs that: the old one serves meanwhile. But
    /// listeners wait for new clusters, so a silent name server would hold up all services, and their intentions.
    private static var withoutWarming: Data {
        var cluster = EnvoyCluster()
        cluster.waitForWarmOnInit = Google_Protobuf_BoolValue(false)
        return Self.addition(cluster)
    }

    /// Protobuf merges these bytes into the message before them. Only messages with required fields fail to encode.
    private static func addition(_ message: some Message) -> Data { (try? message.serializedBytes()) ?? Data() }

    /// Envoy accepts a secret without reading its files if it equals the last one, even if it has refused that one. So
    /// each copy gets another `tls_certificate.password.inline_string`. Keys that are not encrypted ignore it.
    private static func randomPassword() -> Data {
        var secret = EnvoySecret()
        secret.tlsCertificate.password.inlineString = String(UInt64.random(in: 0...UInt64.max))
        return Self.addition(secret)
    }

    var delta: EnvoyDeltaDiscoveryResponse {
        var message = EnvoyDeltaDiscoveryResponse()
        message.typeURL = self.type.url
        message.nonce = self.nonce
        message.resources = self.messages
        for place in message.resources.indices where self.exclusive.contains(message.resources[place].name) {
            message.resources[place].makeExclusive()
        }
        message.removedResources = self.removed
        return message
    }

    var whole: EnvoyDiscoveryResponse {
        var message = EnvoyDiscoveryResponse()
        message.typeURL = self.type.url
        message.nonce = self.nonce
        message.versionInfo = self.nonce
        message.resources = self.messages.map(\.resource)
        return message
    }
}
