import EnvoyProtocol
import FoundationEssentials
import MeshPolicy
import SwiftProtobuf
import Units

// Small messages that are parts of the large ones.

extension Google_Protobuf_Duration {
    public init(_ time: Nanoseconds) {
        self.init(
            seconds: Int64(clamping: time.rawValue / 1_000_000_000), nanos: Int32(time.rawValue % 1_000_000_000))
    }
}

extension Google_Protobuf_UInt32Value {
    public init(clamping number: Int) { self.init(UInt32(clamping: number)) }
}

extension EnvoyConfigSource {
    /// The same stream that carries the other resources.
    public static var stream: EnvoyConfigSource {
        var source = EnvoyConfigSource()
        source.ads = EnvoyAggregatedConfigSource()
        source.resourceApiVersion = .v3
        return source
    }
}

extension EnvoyAddress {
    public init(_ address: String, _ port: Int) {
        self.init()
        self.socketAddress.address = address
        self.socketAddress.portValue = UInt32(clamping: port)
    }

    public init(socketPath: String, mode: UInt32 = 0) {
        self.init()
        self.pipe.path = socketPath
        self.pipe.mode = mode
    }
}

extension EnvoyStringMatcher {
    public static func exact(_ text: String, ignoringCase: Bool = false) -> EnvoyStringMatcher {
        var matcher = EnvoyStringMatcher()
        matcher.exact = text
        matcher.ignoreCase = ignoringCase
        return matcher
    }

    /// An expression in RE2 syntax. It must match the whole text.
    public static func regex(_ text: String) -> EnvoyStringMatcher {
        var matcher = EnvoyStringMatcher()
        matcher.safeRegex.regex = text
        return matcher
    }
}

extension EnvoyTransportSocket {
    public init(_ context: some Message) throws {
        self.init()
        self.name = "tls"
        self.typedConfig = try Google_Protobuf_Any(encoding: context)
    }
}

extension EnvoyFilter {
    public init(_ name: String, _ content: some Message) throws {
        self.init()
        self.name = name
        self.typedConfig = try Google_Protobuf_Any(encoding: content)
    }
}

extension EnvoyHttpFilter {
    public init(_ name: String, _ content: some Message) throws {
        self.init()
        self.name = name
        self.typedConfig = try Google_Protobuf_Any(encoding: content)
    }
}

extension EnvoyListenerFilterChainMatchPredicate {
    /// - Parameter ports: at least one.
    public static func any(of ports: [Int]) -> Self {
        var any = Self()
        any.orMatch.rules = ports.map { port in
            var range = Self()
            range.destinationPortRange.start = Int32(clamping: port)
            // The end is not included.
            range.destinationPortRange.end = Int32(clamping: port + 1)
            return range
        }
        // Envoy refuses a set with one rule.
        return ports.count == 1 ? any.orMatch.rules[0] : any
    }
}

extension Google_Protobuf_Any {
    /// Encodes map entries in order, so that equal messages have equal bytes.
    public init(encoding message: some Message) throws {
        var options = BinaryEncodingOptions()
        options.useDeterministicOrdering = true
        self.init()
        self.typeURL = "type.googleapis.com/" + type(of: message).protoMessageName
        self.value = try message.serializedBytes(options: options)
    }
}

extension Google_Protobuf_Any {
    public init(_ settings: EnvoyExtension.Settings) {
        self.init()
        self.typeURL = "type.googleapis.com/xds.type.v3.TypedStruct"
        self.value = Data(settings.typedStruct)
    }
}
