import HCL
import Registry

/// An address in 240.0.0.0/4, a range that no host uses. It stands for one service of the mesh.
///
/// It is stored as a document with the service's name. The address is the document's alias, so an address can't belong
/// to two services. The service's name determines which address is tried first.
public struct VirtualAddress: Sendable, Equatable {
    public static let kind = "virtual-address"
    /// A name with such an entry has an address even without instances, because it may lead to another service.
    public static let entryKinds: [ConfigEntry.Kind] = [.serviceResolver, .serviceRouter, .serviceSplitter]

    /// Four bytes.
    public let bytes: [UInt8]

    public var text: String { self.bytes.map { "\($0)" }.joined(separator: ".") }

    /// The document that gives this address to a service.
    public func document(of service: String) -> Document {
        Document(
            kind: Self.kind, name: ConfigEntry.documentName(service), alias: self.text,
            body: Array(#"{"Address":"\#(self.text)"}"#.utf8))
    }

    /// - Parameter attempt: starts at 0 and increases while the address is taken.
    public init(for service: String, attempt: UInt64) {
        // FNV-1a. The first and the last of the 2^28 addresses are not used.
        let hash = ConfigEntry.documentName(service).utf8.reduce(0xCBF2_9CE4_8422_2325 as UInt64) { hash, byte in
            (hash ^ UInt64(byte)) &* 0x0000_0100_0000_01B3
        }
        let number = 0xF000_0000 + 1 + (hash &+ attempt) % ((1 << 28) - 2)
        self.bytes = [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: number >> $0) }
    }

    /// Nil for an offset from 240.0.0.0 that leaves the range.
    public init?(offset: UInt32) {
        guard (1..<(1 << 28) - 1).contains(offset) else { return nil }
        self.bytes = [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: (0xF000_0000 + offset) >> $0) }
    }

    /// Nil when the document does not contain a valid address.
    init?(_ document: Document) {
        guard let content = try? HCLDocument.parse(document.body, syntax: .json, file: document.name) else {
            return nil
        }
        let parts = EntryFields(content).text("Address").split(separator: ".").compactMap { UInt8($0) }
        guard parts.count == 4, parts[0] >= 240 else { return nil }
        self.bytes = parts
    }
}

extension Registry {
    /// True if the name is in the mesh, and a registration or a config entry has it. The wildcard of a terminating gateway is not
    /// enough, because it matches any name.
    public func needsVirtualAddress(_ service: String) -> Bool {
        if VirtualAddress.entryKinds.contains(where: { self.configEntry($0, service).value != nil }) { return true }
        if !self.health(ofMeshService: service).value.isEmpty { return true }
        if self.meshEndpoints(of: service).value.isEmpty { return false }
        // No wildcard matches a service in the mesh, so these gateways name it.
        return !self.terminatingGateways(to: service, isInMesh: true).value.isEmpty
            || !self.instances(ofService: service).value.isEmpty
            || self.configEntry(.serviceDefaults, service).value != nil
    }

    /// The address that a service without one would get now. Nil if its first 64 are taken.
    public func freeVirtualAddress(for service: String) -> VirtualAddress? {
        for attempt: UInt64 in 0..<64 {
            let address = VirtualAddress(for: service, attempt: attempt)
            if self.document(VirtualAddress.kind, address.text).value == nil { return address }
        }
        return nil
    }

    /// Nil while the service has no address.
    public func virtualAddress(of service: String) -> Answer<VirtualAddress?> {
        self.document(VirtualAddress.kind, namedExactly: ConfigEntry.documentName(service))
            .map { $0.flatMap { VirtualAddress($0) } }
    }

    /// The addresses of services, by name. A service that was never asked for has the address that the first question will
    /// assign. So proxies know it before the first caller does. It is missing if that address belongs to another service.
    /// - Parameter services: in lower case, each once.
    public func virtualAddresses(of services: [String]) -> [String: VirtualAddress] {
        var found: [String: VirtualAddress] = [:]
        var taken: Set<String> = []
        for document in self.documents(VirtualAddress.kind).value {
            guard let address = VirtualAddress(document) else { continue }
            taken.insert(address.text)
            found[document.name] = address
        }
        var addresses: [String: VirtualAddress] = [:]
        for service in services {
            if let known = found[ConfigEntry.documentName(service)] {
                addresses[service] = known
            } else {
                let next = VirtualAddress(for: service, attempt: 0)
                if taken.insert(next.text).inserted { addresses[service] = next }
            }
        }
        return addresses
    }
}
