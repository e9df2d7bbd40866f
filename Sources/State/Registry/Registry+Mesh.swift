import APIModel
import JSON
import Units

// Finds the mesh endpoints of a service: its sidecar proxies, and its instances that speak the mesh protocol
// themselves. An index maps each service to its proxies, by the destination name in the proxy's registration.

extension ServiceInstance {
    public static let sidecarKind = "connect-proxy"
    public static let meshGatewayKind: String = "mesh-gateway"

    /// The destination service of a sidecar, as its registration spells it; nil for other services.
    public var proxiedService: String? { self.proxyText(ProxyBlock.destinationServiceNameKey) }

    /// The id of the one instance that a sidecar stands before. Nil when its registration names none.
    public var proxiedInstance: String? { self.proxyText(ProxyBlock.destinationServiceIDKey) }

    /// This does not use `ProxyBlock(stored:)`, which is slower and reads odd bytes differently: it takes other
    /// spellings of a name, and nothing from broken JSON. Apply builds an index from this result, so it must be the
    /// same in all versions.
    private func proxyText(_ field: StaticString) -> String? {
        self.kind == Self.sidecarKind ? JSONScan.scalar(field, in: self.proxyJSON).flatMap(JSONScan.text) : nil
    }

    /// True when the instance speaks the mesh protocol itself and needs no sidecar.
    public var isMeshNative: Bool {
        JSONScan.scalar("Native", in: self.connectJSON)?.elementsEqual("true".utf8) ?? false
    }
}

// MARK: - Queries

extension Registry {
    /// `GET /v1/catalog/connect/:service`: sidecar proxies and native instances, in order of node and id.
    public func instances(ofMeshService name: String) -> Answer<[CatalogInstance]> {
        self.meshAnswer(self.instances(withKeys: self.meshKeys(of: name)))
    }

    /// The mesh gateways of any name, in order of node and id.
    public func meshGateways() -> [ServiceHealth] {
        self.instances(withKeys: self.meshGatewayKeys).map { self.health(of: $0) }
    }

    var meshGatewayKeys: [ByteKey] {
        var keys: [ByteKey] = []
        self.meshGatewayIndex.forEach { keys.append($0) }
        return keys.sorted()
    }

    private func instances(withKeys keys: [ByteKey]) -> [CatalogInstance] {
        keys.compactMap { key in
            guard let service = self.services.get(key), let node = self.nodes.get(foldedKey(service.node)) else {
                return nil
            }
            return CatalogInstance(node: node, service: service)
        }
    }

    /// `GET /v1/health/connect/:service`, in the same order.
    public func health(ofMeshService name: String, passingOnly: Bool = false) -> Answer<[ServiceHealth]> {
        self.instances(ofMeshService: name).map { instances in
            instances.map { self.health(of: $0) }.filter { !passingOnly || $0.status == .passing }
        }
    }

    /// All sidecar proxies, ordered by the services behind them.
    public func forEachSidecar(_ body: (ServiceInstance) -> Void) {
        self.proxies.forEach { key in
            if let service = self.services.get(key) { body(service) }
        }
    }

    /// The names of all services that have a mesh endpoint, in ASCII lower case and in order.
    public func meshServices() -> Answer<[String]> {
        var names: Set<ByteKey> = []
        self.proxies.forEachGroup { names.insert($0) }
        self.services.forEach { _, service in if service.isMeshNative { names.insert(foldedKey(service.name)) } }
        return self.meshAnswer(names.sorted().map { String(decoding: $0.bytes, as: UTF8.self) })
    }

    /// For each service of the mesh, the catalog names of its proxies and native instances. All names are in ASCII lower case.
    public func meshNames() -> Answer<[String: Set<String>]> {
        var names: [String: Set<String>] = [:]
        self.meshNameIndex.rows.forEach { _, row in names[row.node, default: []].insert(row.name) }
        return Answer(value: names, index: self.tableIndexes.services, watch: ViewTopic.meshNames.watch)
    }

    func meshKeys(of name: String) -> [ByteKey] {
        var keys: [ByteKey] = []
        self.proxies.forEach(in: foldedKey(name)) { keys.append($0) }
        self.servicesByName.forEach(in: foldedKey(name)) { key in
            if self.services.get(key)?.isMeshNative == true { keys.append(key) }
        }
        return keys.sorted()
    }

    /// The index and the watch of `meshServices`. Reads no service.
    public var meshChanges: Answer<Void> { self.meshAnswer(()) }

    /// A proxy can have any service name. So every change of any service wakes the waiters, and the index is that of
    /// the whole catalog, which never goes back.
    private func meshAnswer<Value: Sendable>(_ value: Value) -> Answer<Value> {
        let indexes = self.tableIndexes
        return Answer(
            value: value, index: max(indexes.nodes, indexes.services, indexes.checks), watch: [.all(.services)])
    }

    // MARK: - The index

    /// Call it for each service row that is added or removed.
    mutating func noteProxy(_ key: ByteKey, _ service: ServiceInstance, isThere: Bool) {
        if service.isMeshNative { self.meshNameIndex.count(service.name, before: nil, by: isThere ? 1 : -1) }
        if service.kind == ServiceInstance.meshGatewayKind {
            if isThere {
                self.meshGatewayIndex.insert(key, into: foldedKey(service.name))
            } else {
                self.meshGatewayIndex.remove(key, from: foldedKey(service.name))
            }
        }
        guard let name = service.proxiedService else { return }
        self.meshNameIndex.count(service.name, before: name, by: isThere ? 1 : -1)
        let destination = foldedKey(name)
        if isThere { self.proxies.insert(key, into: destination) } else { self.proxies.remove(key, from: destination) }
    }

    /// Call it after an instance was written or removed.
    /// - Parameter names: the hash of `meshNameIndex` before that.
    func touchMesh(of service: ServiceInstance, names: UInt128, _ context: inout ApplyContext) {
        if names != self.meshNameIndex.rows.hash { context.touch(.services, meshNamesWatchKey) }
        if service.kind == ServiceInstance.meshGatewayKind { context.touch(.services, meshGatewaysWatchKey) }
        if let name = service.proxiedService { context.touch(.services, proxiesWatchKey(foldedKey(name))) }
    }
}
