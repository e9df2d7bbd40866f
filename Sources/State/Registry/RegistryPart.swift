import PersistentMap
import Units

/// The rows of one topic at one index. They share their memory with the registry that they come from.
public struct RegistryPart: Sendable {
    struct Rows<Row: CanonicalRow>: Sendable {
        /// The rows, in order of the keys.
        private(set) var rows: [(key: ByteKey, hashed: HashedRow<Row>)] = []
        private(set) var hash: UInt128 = 0

        /// Rows must be appended in order of their keys.
        mutating func append(_ key: ByteKey, _ hashed: HashedRow<Row>) {
            self.rows.append((key, hashed))
            self.hash &+= hashed.hash
        }

        /// An array that has grown is up to half empty, and a server keeps tens of thousands of these.
        mutating func trim() { self.rows = self.rows.map { $0 } }
    }

    var nodes = Rows<Node>()
    var services = Rows<ServiceInstance>()
    var checks = Rows<HealthCheck>()
    var keys = Rows<KVEntry>()
    var tombstones = Rows<Tombstone>()
    var documents = Rows<Document>()
    /// The index of the last change of each requested kind that has or had documents.
    var documentIndexes = Rows<UInt64>()
    var tableIndexes: TableIndexes
    /// The index of each service that has rows here.
    var serviceIndexes: [(name: ByteKey, index: UInt64)] = []

    /// The last entry that the source registry had applied.
    public let appliedIndex: LogIndex
    /// The index rises with each change of the topic. It may go back when the index of an answer may.
    public var index: UInt64 = 0
    /// The watch keys that are touched when the topic may have changed.
    public var watch: [WatchKey] = []

    init(_ registry: Registry) {
        self.tableIndexes = registry.tableIndexes
        self.appliedIndex = registry.appliedIndex
    }

    public var rowCount: Int {
        self.nodes.rows.count + self.services.rows.count + self.checks.rows.count + self.keys.rows.count
            + self.tombstones.rows.count + self.documents.rows.count
    }

    /// A hash of 16 bytes over the rows. Equal rows give the same digest on every server.
    public var digest: [UInt8] {
        RegistryPart.digest(
            [self.nodes.hash, self.services.hash, self.checks.hash, self.keys.hash, self.tombstones.hash],
            documents: [self.documents.hash, self.documentIndexes.hash])
    }

    /// Documents are included only when there are any. Without them, the digest equals that of older versions, which do
    /// not know this topic.
    static func digest(_ hashes: [UInt128], documents: [UInt128]) -> [UInt8] {
        var hasher = RowHasher(seed: 22)
        for hash in hashes + (documents.allSatisfy { $0 == 0 } ? [] : documents) {
            hasher.number(UInt64(truncatingIfNeeded: hash >> 64))
            hasher.number(UInt64(truncatingIfNeeded: hash))
        }
        return Registry.hashBytes(hasher.finished())
    }
}

// MARK: - Taking one out of a registry

extension Registry {
    /// Takes time in proportion to the number of rows in the topic.
    public func part(_ topic: ViewTopic) -> RegistryPart {
        var part = RegistryPart(self)
        part.watch = topic.watch
        switch topic {
        case .service(let name): self.addService(name, to: &part)
        case .node(let name): self.addNode(name, to: &part)
        case .nodes:
            self.addNodes(to: &part)
            part.index = self.tableIndexes.nodes
        case .services:
            self.addNodes(to: &part)
            for (key, hashed) in self.services.rows { part.services.append(key, hashed) }
            part.index = max(self.tableIndexes.services, self.tableIndexes.nodes)
        case .checks(let status):
            self.addChecks(status, to: &part)
            part.index = max(self.tableIndexes.checks, self.tableIndexes.nodes)
        case .keys(let prefix): self.addKeys(prefix, to: &part)
        case .documents(let kinds): self.addDocuments(kinds, to: &part)
        case .meshNames:
            // The index stays 1, because an instance without a new name must not wake anyone.
            for (key, hashed) in self.meshNameIndex.rows.rows { part.services.append(key, hashed) }
        case .meshService(let name): self.addMeshService(name, to: &part)
        case .meshGateways: self.addMeshGateways(to: &part)
        case .far(let local, _): return self.part(local)
        }
        part.index = max(part.index, 1)
        return part
    }

    /// Makes a topic's rows in another form. The mark changes with all that they depend on beside the topic.
    public typealias ShownRows = (mark: UInt64, part: @Sendable () -> RegistryPart)

    /// The part for the documents of one kind, each in another form. Nil leaves a document out.
    public func part(ofDocuments kind: String, shownAs show: (Document) -> Document?) -> RegistryPart {
        var shown: Registry = .init()
        (shown.appliedIndex, shown.tableIndexes) = (self.appliedIndex, self.tableIndexes)
        shown.documentIndexes = self.documentIndexes
        for document in self.documents(kind).value.compactMap(show) { shown.loadDocument(document) }
        return shown.part(.documents(kind))
    }

    /// While this value is unchanged, the topic's part is unchanged, too, except for indexes that its queries don't show.
    public func mark(of topic: ViewTopic) -> [UInt128] {
        let indexes = self.tableIndexes
        switch topic {
        case .service(let name): return [UInt128(self.serviceIndex(name)), UInt128(indexes.restore)]
        case .node, .nodes, .services, .checks, .meshGateways:
            return [
                self.nodes.hash, self.services.hash, self.checks.hash, self.serviceIndexes.hash,
                UInt128(indexes.nodes), UInt128(indexes.services), UInt128(indexes.checks),
                UInt128(indexes.serviceExtinction), UInt128(indexes.restore),
            ]
        case .keys:
            return [self.kv.hash, self.tombstones.hash, UInt128(indexes.kv), UInt128(indexes.restore)]
        case .documents(let kinds): return kinds.map { UInt128(self.documentIndex($0)) }
        case .meshNames: return [self.meshNameIndex.rows.hash]
        case .meshService: return self.mark(of: .services) + self.mark(of: .documents(ViewTopic.gatewayKind))
        // The hashes tell the states of two histories apart.
        case .far: return self.mark(of: .services) + [self.documents.hash, UInt128(self.appliedIndex.rawValue)]
        }
    }

    private func addNodes(to part: inout RegistryPart) {
        for (key, hashed) in self.nodes.rows { part.nodes.append(key, hashed) }
    }

    private func addService(_ name: ByteKey, to part: inout RegistryPart) {
        self.addInstances(to: &part) { add in self.servicesByName.forEach(in: name) { add($0) } }
        if let index = self.serviceIndexes.get(name) { part.serviceIndexes = [(name, index)] }
        part.index = self.serviceIndex(name)
    }

    private func addMeshService(_ name: ByteKey, to part: inout RegistryPart) {
        var keys: Set<ByteKey> = Set(self.meshKeys(of: String(decoding: name.bytes, as: UTF8.self)))
        var watched: Set<ByteKey> = [name, proxiesWatchKey(name)]
        for gateway in self.documents(ViewTopic.gatewayKind).value {
            watched.insert(foldedKey(gateway.name))
            self.servicesByName.forEach(in: foldedKey(gateway.name)) { keys.insert($0) }
        }
        self.addInstances(to: &part) { add in for key in keys.sorted() { add(key) } }
        for (_, service) in part.services.rows { watched.insert(foldedKey(service.row.name)) }
        part.watch =
            watched.sorted().map { WatchKey(table: .services, key: $0) }
            + ViewTopic.documents(ViewTopic.gatewayKind).watch
        part.index = self.meshChanges.index
        self.addDocuments([ViewTopic.gatewayKind], to: &part)
    }

    private func addMeshGateways(to part: inout RegistryPart) {
        self.addInstances(to: &part) { add in for key in self.meshGatewayKeys { add(key) } }
        var watched: [ByteKey] = [meshGatewaysWatchKey]
        self.meshGatewayIndex.forEachGroup { watched.append($0) }
        part.watch = watched.sorted().map { WatchKey(table: .services, key: $0) }
        part.index = self.meshChanges.index
    }

    /// Adds instances, their nodes, and the checks of both.
    /// - Parameter forEachKey: calls its argument with the keys of the instances, in order.
    private func addInstances(to part: inout RegistryPart, _ forEachKey: ((ByteKey) -> Void) -> Void) {
        var ids: [String] = []
        var node = ""
        // Instances are in order of node and id, and the checks must be in the same order. Shortened keys (`withShortNode`) may
        // not be. A difference then removes a row and adds it again.
        forEachKey { key in
            guard let service = self.services.rows.get(key) else { return }
            if !ids.isEmpty, !sameFolded(node, service.row.node) {
                self.addNode(node, withChecksOf: ids, to: &part)
                ids = []
            }
            node = service.row.node
            ids.append(service.row.id)
            part.services.append(key, service)
        }
        if !ids.isEmpty { self.addNode(node, withChecksOf: ids, to: &part) }
        part.nodes.trim()
        part.services.trim()
        part.checks.trim()
    }

    /// Adds the node, its own checks, and the checks of the given services.
    private func addNode(_ name: String, withChecksOf ids: [String], to part: inout RegistryPart) {
        let key = foldedKey(name)
        if let node = self.nodes.rows.get(key) { part.nodes.append(key, node) }
        var checks: Set<ByteKey> = []
        for id in [""] + ids { self.checksByService.forEach(in: onNodeKey(name, id)) { checks.insert($0) } }
        for key in checks.sorted() {
            if let check = self.checks.rows.get(key) { part.checks.append(key, check) }
        }
    }

    private func addNode(_ name: ByteKey, to part: inout RegistryPart) {
        let text = String(decoding: name.bytes, as: UTF8.self)
        if let node = self.nodes.rows.get(name) { part.nodes.append(name, node) }
        self.services.rows.forEach(prefix: onNodePrefix(text)) { key, service in
            part.services.append(key, service)
            return true
        }
        self.checks.rows.forEach(prefix: checksPrefix(text)) { key, check in
            part.checks.append(key, check)
            return true
        }
        part.index = max(self.tableIndexes.nodes, self.tableIndexes.services, self.tableIndexes.checks)
    }

    private func addChecks(_ status: CheckStatus?, to part: inout RegistryPart) {
        self.addNodes(to: &part)
        guard let status else {
            for (key, hashed) in self.checks.rows { part.checks.append(key, hashed) }
            return
        }
        self.checksByStatus.forEach(in: status.key) { key in
            if let check = self.checks.rows.get(key) { part.checks.append(key, check) }
        }
    }

    private func addKeys(_ prefix: ByteKey, to part: inout RegistryPart) {
        self.kv.rows.forEach(prefix: prefix) { key, entry in
            part.keys.append(key, entry)
            return true
        }
        self.forEachTombstone(above: prefix) { part.tombstones.append($0, $1) }
        self.tombstones.rows.forEach(prefix: prefix) { key, tombstone in
            part.tombstones.append(key, tombstone)
            return true
        }
        part.index = self.kvKeys(prefix: prefix).index
        // A view of keys uses this index only as the floor, in agents of all versions.
        part.tableIndexes.restore = self.tableIndexes.prefixFloor
    }

    /// Both lists are in order of their keys, whatever the order of `kinds`.
    private func addDocuments(_ kinds: [String], to part: inout RegistryPart) {
        for kind in Set(kinds).sorted(by: { documentPrefix($0) < documentPrefix($1) }) {
            self.documents.rows.forEach(prefix: documentPrefix(kind)) { key, document in
                part.documents.append(key, document)
                return true
            }
            part.index = max(part.index, self.documentIndex(kind))
        }
        for kind in Set(kinds).map({ ByteKey($0) }).sorted() {
            if let index = self.documentIndexes.rows.get(kind) { part.documentIndexes.append(kind, index) }
        }
    }
}
