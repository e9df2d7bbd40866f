import JSON
import Registry
import Units

/// The entry `exported-services`.
public struct ExportedServices: Sendable, Equatable {
    /// The names in lower case, by peer. As in the catalog, other bytes are another name.
    private var services: [String: Set<ByteKey>] = [:]

    private static let all = ByteKey("*")

    public init(_ entry: ConfigEntry?) {
        for service in entry?.fields.list("Services") ?? [] {
            for consumer in service.list("Consumers") where Place.isPeerName(consumer.text("Peer")) {
                self.services[consumer.text("Peer"), default: []].insert(ByteKey(service.text("Name").asciiLowercased))
            }
        }
    }

    public var isEmpty: Bool { self.services.isEmpty }
    public var peers: [String] { self.services.keys.sorted() }

    public func exports(_ service: String, to peer: String) -> Bool {
        let name: String = service.asciiLowercased
        guard let names = self.services[peer], !["consul", "", "*"].contains(name) else { return false }
        return names.contains(Self.all) || names.contains(ByteKey(name))
    }

    /// In lower case and in order. `*` stands for the services that have an instance or a sidecar.
    public func names(for peer: String, in registry: Registry) -> [String] {
        var names: Set<ByteKey> = self.services[peer] ?? []
        if names.contains(Self.all) {
            names.formUnion(
                registry.services { $0.service.kind.isEmpty }.value.map { ByteKey($0.name.asciiLowercased) })
            names.formUnion(registry.meshNames().value.keys.map { ByteKey($0) })
        }
        return names.sorted().map { String(decoding: $0.bytes, as: UTF8.self) }.filter { self.exports($0, to: peer) }
    }
}

extension Registry {
    public var exportedServices: ExportedServices {
        let document: Document? = self.document(ConfigEntry.Kind.exportedServices.rawValue, namedExactly: "default")
            .value
        guard let document else { return ExportedServices(nil) }
        return DecodedDocuments.value(of: [document]) { ExportedServices(ConfigEntry(document)) }
    }
}
