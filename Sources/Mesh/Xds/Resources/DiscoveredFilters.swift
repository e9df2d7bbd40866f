import EnvoyMessages
import EnvoyProtocol
import SwiftProtobuf

// A filter's settings can be a resource of their own (ECDS). They then change without the filter chain: for the next request on an open
// connection, or for the next connection. While Envoy has no valid settings, it answers 500 or closes new connections.

extension EncodedResource {
    static func filter(_ name: String, _ content: some Message) throws -> EncodedResource {
        try self.filter(name, any: Google_Protobuf_Any(encoding: content))
    }

    static func filter(_ name: String, any: Google_Protobuf_Any) throws -> EncodedResource {
        var settings = EnvoyTypedExtensionConfig()
        (settings.name, settings.typedConfig) = (name, any)
        return try EncodedResource(name, settings)
    }
}

extension EnvoyExtensionConfigSource {
    init(of type: (some Message).Type) {
        self.init()
        self.configSource = .stream
        self.typeUrls = ["type.googleapis.com/" + type.protoMessageName]
    }
}

extension EnvoyFilter {
    init(_ name: String, _ content: some Message, discoveredIn set: inout ResourceSet) throws {
        self.init()
        (self.name, self.configDiscovery) = (name, EnvoyExtensionConfigSource(of: type(of: content)))
        set.insert(.filter, try .filter(name, content))
    }
}

extension EnvoyHttpFilter {
    init(_ name: String, _ content: some Message, discoveredIn set: inout ResourceSet) throws {
        self.init()
        (self.name, self.configDiscovery) = (name, EnvoyExtensionConfigSource(of: type(of: content)))
        set.insert(.filter, try .filter(name, content))
    }
}
