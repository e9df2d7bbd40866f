import APIModel
import JSON
import PersistentMap
import Units

/// The catalog names under which the services of the mesh have proxies or native instances.
///
/// Every agent with a proxy follows them. So each name has a made-up instance, which stays the same while real ones come and go.
struct MeshNameIndex: Sendable {
    /// The rows have the seed of the table of services, where an agent keeps them.
    private(set) var rows: HashedTable<ByteKey, ServiceInstance> = HashedTable(seed: 6)
    private var counts: PersistentMap<ByteKey, Int> = PersistentMap()

    /// - Parameter destination: the service behind a proxy. Nil for a native instance.
    mutating func count(_ name: String, before destination: String?, by step: Int) {
        let name: String = name.asciiLowercased
        let (node, id): (String, String) = destination.map { ($0.asciiLowercased, name) } ?? (name, "")
        let key: ByteKey = onNodeKey(node, id)
        let before: Int = self.counts.get(key) ?? 0
        guard before + step > 0 else {
            self.counts.remove(key)
            self.rows.remove(key)
            return
        }
        self.counts.set(key, before + step)
        if before > 0 { return }
        var row: ServiceInstance = .init(node: node, id: id, name: name)
        if destination == nil {
            row.connectJSON = Array(#"{"Native":true}"#.utf8)
        } else {
            row.kind = ServiceInstance.sidecarKind
            row.proxyJSON = JSONValue([ProxyBlock.destinationServiceNameKey.description: .string(node)]).encoded()
        }
        self.rows.set(key, row)
    }
}
