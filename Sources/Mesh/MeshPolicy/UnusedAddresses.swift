import Registry
import Units

/// Finds the virtual addresses that the state need not keep: their services have been gone for an hour, and would get the same
/// addresses again. Others stay, such as those that came from Consul.
public struct UnusedAddresses: Sendable {
    private static let grace: Nanoseconds = .seconds(3600)
    /// When each service was first found missing.
    private var missingSince: [String: Instant] = [:]

    public init() {}

    /// - Returns: the documents of the addresses.
    public mutating func look(_ registry: Registry, at now: Instant) -> [Document] {
        let documents: [Document] = registry.documents(VirtualAddress.kind).value
        // This list is cheap, and spares most services the search for their instances.
        let present: [String: Set<String>] = documents.isEmpty ? [:] : registry.meshNames().value
        let unused: [Document] = documents.filter { document in
            present[document.name] == nil && VirtualAddress(document) == VirtualAddress(for: document.name, attempt: 0)
                && !registry.needsVirtualAddress(document.name)
        }
        self.missingSince = Dictionary(unused.map { ($0.name, self.missingSince[$0.name] ?? now) }) { $1 }
        return unused.filter { now.since(self.missingSince[$0.name] ?? now) >= Self.grace }
    }
}
