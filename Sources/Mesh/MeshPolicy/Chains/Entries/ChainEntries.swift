import Registry

/// The entries that chains consist of. Each is read once, however many chains need it.
struct ChainEntries: Sendable {
    private struct Found<Value: Sendable>: Sendable {
        var value: Value?
        var index: UInt64
        var watch: [WatchKey]
    }

    /// An entry as it would be after a write. A deleted entry is nil.
    struct Change: Sendable {
        var kind: ConfigEntry.Kind
        var name: String
        var entry: ConfigEntry?
    }

    private let registry: Registry
    private let change: Change?
    // By the name in lower case.
    private var settings: [String: Found<ChainSettings>] = [:]
    private var routers: [String: Found<RouterEntry>] = [:]
    private var splitters: [String: Found<SplitterEntry>] = [:]
    private var resolvers: [String: Found<ResolverEntry>] = [:]
    private var proxies: [String: Found<ChainSettings>] = [:]

    /// The highest index of what was looked for, and the watch keys of all of it, since `beginAnswer`.
    private(set) var index: UInt64 = 0
    private(set) var watch: Set<WatchKey> = []

    init(_ registry: Registry, with change: Change? = nil) {
        self.registry = registry
        self.change = change
    }

    var emptied: ChainEntries { ChainEntries(self.registry, with: self.change) }

    mutating func beginAnswer() { (self.index, self.watch) = (0, []) }

    mutating func settings(of service: String) -> ChainSettings? {
        self.look(.serviceDefaults, service, in: \.settings) { ChainSettings(serviceDefaults: $0) }
    }

    mutating func proxyDefaults() -> ChainSettings? {
        self.look(.proxyDefaults, "global", in: \.proxies) { ChainSettings(proxyDefaults: $0) }
    }

    mutating func router(of service: String) -> RouterEntry? {
        self.look(.serviceRouter, service, in: \.routers) { RouterEntry($0) }
    }

    mutating func splitter(of service: String) -> SplitterEntry? {
        self.look(.serviceSplitter, service, in: \.splitters) { SplitterEntry($0) }
    }

    mutating func resolver(of service: String) -> ResolverEntry? {
        self.look(.serviceResolver, service, in: \.resolvers) { ResolverEntry($0) }
    }

    private mutating func look<Value: Sendable>(
        _ kind: ConfigEntry.Kind, _ name: String, in cache: WritableKeyPath<ChainEntries, [String: Found<Value>]>,
        _ read: (EntryFields) -> Value
    ) -> Value? {
        let name = ConfigEntry.documentName(name)
        let found: Found<Value>
        if let known = self[keyPath: cache][name] {
            found = known
        } else {
            let answer = self.registry.configEntry(kind, name)
            let isChanged = self.change.map { $0.kind == kind && ConfigEntry.documentName($0.name) == name } ?? false
            let entry = isChanged ? self.change?.entry : answer.value
            found = Found(value: entry.map { read($0.fields) }, index: answer.index, watch: answer.watch)
            self[keyPath: cache][name] = found
        }
        self.index = max(self.index, found.index)
        self.watch.formUnion(found.watch)
        return found.value
    }
}
