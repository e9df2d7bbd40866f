import Units

// Finds the mesh endpoints of a service: its sidecar proxies, and its instances that speak the mesh protocol
// themselves. An index maps each service to its proxies, by the destination name in the proxy's registration.

extension ServiceInstance {
    public static let sidecarKind = "connect-proxy"

    /// The destination service of a sidecar, as its registration spells it; nil for other services.
    public var proxiedService: String? { self.proxyText("DestinationServiceName") }

    /// The id of the one instance that a sidecar stands before. Nil when its registration names none.
    public var proxiedInstance: String? { self.proxyText("DestinationServiceID") }

    private func proxyText(_ field: StaticString) -> String? {
        self.kind == Self.sidecarKind ? jsonValue(of: field, in: self.proxyJSON).flatMap(jsonText) : nil
    }

    /// True when the instance speaks the mesh protocol itself and needs no sidecar.
    public var isMeshNative: Bool {
        jsonValue(of: "Native", in: self.connectJSON)?.elementsEqual("true".utf8) ?? false
    }
}

/// The raw value of a field in a JSON object that was written without spaces. Nil when the field is missing, or when
/// its value is an object or an array.
private func jsonValue(of field: StaticString, in object: [UInt8]) -> ArraySlice<UInt8>? {
    var depth = 0
    var place = 0
    while place < object.count {
        switch object[place] {
        case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
        case UInt8(ascii: "}"), UInt8(ascii: "]"): depth -= 1
        case UInt8(ascii: "\""):
            let end = jsonTextEnd(object, from: place)
            let isField =
                depth == 1 && end < object.count && object[end] == UInt8(ascii: ":")
                && object[place + 1..<end - 1].elementsEqual(
                    UnsafeBufferPointer(start: field.utf8Start, count: field.utf8CodeUnitCount))
            if isField { return scalar(object, from: end + 1) }
            place = end
            continue
        default: break
        }
        place += 1
    }
    return nil
}

/// The content of a JSON string with its quotation marks. Nil for an empty string, and for other values.
func jsonText(_ value: ArraySlice<UInt8>) -> String? {
    guard value.count > 2, value.first == UInt8(ascii: "\"") else { return nil }
    if !value.contains(UInt8(ascii: "\\")) { return String(decoding: value.dropFirst().dropLast(), as: UTF8.self) }
    return (try? JSONValue.parse(Array(value)))?.text
}

/// The position after the closing quotation mark of the string that begins at `start`.
func jsonTextEnd(_ bytes: [UInt8], from start: Int) -> Int {
    var place = start + 1
    while place < bytes.count, bytes[place] != UInt8(ascii: "\"") {
        place += bytes[place] == UInt8(ascii: "\\") ? 2 : 1
    }
    return min(place + 1, bytes.count)
}

private func scalar(_ bytes: [UInt8], from start: Int) -> ArraySlice<UInt8>? {
    guard start < bytes.count, bytes[start] != UInt8(ascii: "{"), bytes[start] != UInt8(ascii: "[") else { return nil }
    if bytes[start] == UInt8(ascii: "\"") { return bytes[start..<jsonTextEnd(bytes, from: start)] }
    return bytes[start...].prefix { $0 != UInt8(ascii: ",") && $0 != UInt8(ascii: "}") }
}

// MARK: - Queries

extension Registry {
    /// `GET /v1/catalog/connect/:service`: sidecar proxies and native instances, in order of node and id.
    public func instances(ofMeshService name: String) -> Answer<[CatalogInstance]> {
        self.meshAnswer(
            self.meshKeys(of: name).compactMap { key in
                guard let service = self.services.get(key), let node = self.nodes.get(foldedKey(service.node)) else {
                    return nil
                }
                return CatalogInstance(node: node, service: service)
            })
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
        for row in self.meshNameRows() {
            names[String(decoding: row.service.bytes, as: UTF8.self), default: []]
                .insert(String(decoding: row.name.bytes, as: UTF8.self))
        }
        return Answer(value: names, index: self.tableIndexes.services, watch: ViewTopic.meshNames.watch)
    }

    /// For each service of the mesh, the first instance of each of its catalog names.
    func meshNameRows() -> [(service: ByteKey, name: ByteKey, key: ByteKey)] {
        var rows: [(service: ByteKey, name: ByteKey, key: ByteKey)] = []
        self.proxies.forEachGroup { service in
            var names: Set<ByteKey> = []
            self.proxies.forEach(in: service) { key in
                guard let name = self.services.get(key).map({ foldedKey($0.name) }) else { return }
                if names.insert(name).inserted { rows.append((service, name, key)) }
            }
        }
        var native: Set<ByteKey> = []
        self.services.forEach { key, service in
            guard service.isMeshNative else { return }
            let name = foldedKey(service.name)
            if native.insert(name).inserted { rows.append((name, name, key)) }
        }
        return rows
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
        guard let destination = service.proxiedService.map({ foldedKey($0) }) else { return }
        if isThere { self.proxies.insert(key, into: destination) } else { self.proxies.remove(key, from: destination) }
    }
}
