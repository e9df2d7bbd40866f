import ClusterAPI
import FoundationEssentials
import MeshPolicy
import Registry
import Revocation

/// Stores the state from which an agent builds its proxies' configurations. So the agent can configure them after a restart
/// even if there is no server. The state says which services may talk to each other, so the implementation must encrypt it.
public protocol ProxyStore: Sendable {
    /// Nil if nothing was saved yet.
    func load() async throws -> [UInt8]?
    /// Replaces everything that was saved.
    func save(_ bytes: [UInt8]) async throws
}

/// The last state of each topic, as encoded rows. They need little memory, and don't hold on to replaced data.
public struct CachedViews: Codable, Sendable {
    private struct View: Codable {
        var kind: UInt32
        var key: Data
        var rows: Data

        /// Nil if the rows can't be read.
        var registry: Registry? {
            var partial = PartialRegistry()
            return (try? partial.apply([UInt8](self.rows))) == nil ? nil : partial.registry
        }

        func isOf(_ topic: ViewTopic) -> Bool { self.kind == topic.kind && self.key.elementsEqual(topic.key) }

        /// An older version saved fewer kinds of documents.
        func isPart(of topic: ViewTopic) -> Bool {
            guard case .documents(let kinds) = topic,
                case .documents(let own) = ViewTopic(kind: self.kind, key: [UInt8](self.key))
            else { return false }
            return Set(own).isSubset(of: kinds)
        }
    }

    private struct Keys: Codable {
        var source: TokenProvider.Keys
        var text: String
    }

    private var views: [View] = []
    /// Nil if an older version has saved the state.
    private var keys: [Keys]?
    /// Nil if no proxy has needed it.
    var overview: CatalogOverview?
    /// The gates by proxy and service. Nil if an older version has saved the state.
    var gates: [String: [String: ConnectionGate]]?
    /// Nil if an older version has saved the state.
    var queries: [QueryCall: QueryResult]?
    /// By proxy. Nil if an older version has saved the state.
    private(set) var chains: [String: HeldChains]?
    /// The topics of each linked datacenter and peer, by place. Nil without any.
    var far: [String: CachedViews]?
    /// True for a linked datacenter that no longer confirmed its mesh gateways.
    var isSilent: Bool?
    /// The addresses of far mesh gateways, by host name. Nil for none.
    var gatewayAddresses: [String: [String]]?
    /// By proxy. Nil for none.
    var admissions: [String: Admission]?
    /// The sidecars that read server names. Nil for none.
    var peerCallees: Set<String>?
    /// The topics and chains that were too large.
    public private(set) var omitted: [String]?

    /// The known keys of issuers of tokens.
    var tokenKeys: [TokenProvider.Keys: String] {
        get { Dictionary((self.keys ?? []).map { ($0.source, $0.text) }, uniquingKeysWith: { $1 }) }
        set { self.keys = newValue.filter { !$0.value.isEmpty }.map { Keys(source: $0.key, text: $0.value) } }
    }

    /// The maximum size of one topic's rows. Larger topics are not kept.
    private static let bytesMax = 4 * 1024 * 1024

    public init() {}

    init(bytes: [UInt8]) throws { self = try JSONDecoder().decode(Self.self, from: Data(bytes)) }

    var bytes: [UInt8] {
        get throws { Array(try JSONEncoder().encode(self)) }
    }

    /// Adds a topic. Call this only once per topic.
    public mutating func keep(_ registry: Registry, of topic: ViewTopic) {
        guard let rows = registry.part(topic).difference(from: nil, bytesMax: Self.bytesMax) else {
            self.omitted = (self.omitted ?? []) + [topic.text]
            return
        }
        self.views.append(View(kind: topic.kind, key: Data(topic.key), rows: Data(rows)))
    }

    mutating func keep(_ views: CachedViews, of datacenter: String) {
        self.far = (self.far ?? [:]).merging([datacenter: views]) { $1 }
        for text in views.omitted ?? [] { self.omitted = (self.omitted ?? []) + ["\(text) in \(datacenter)"] }
    }

    /// Keeps 2 MiB of chains, which is about 2,000 of them.
    public mutating func keep(_ all: [String: HeldChains]) {
        var room: Int = Self.bytesMax / 2
        self.chains = [:]
        for (id, held) in all.sorted(by: { $0.key < $1.key }) {
            let size: Int = held.values.flatMap { $0.current + $0.earlier }.reduce(0) { $0 + $1.bytes.count }
            guard size <= room else {
                let text: String =
                    "the filter chains of \(id), whose connections can close after any restart of the agent"
                self.omitted = (self.omitted ?? []) + [text]
                continue
            }
            room -= size
            self.chains?[id] = held
        }
    }

    /// Copies the topic's encoded rows from another value.
    mutating func keep(_ topic: ViewTopic, from other: CachedViews) {
        self.views += other.views.filter { $0.isOf(topic) }
    }

    /// Copies all topics from another value, and the names of those that were too large.
    mutating func keepAll(from other: CachedViews) {
        self.views += other.views
        if let omitted = other.omitted { self.omitted = (self.omitted ?? []) + omitted }
    }

    /// Copies all topics from another value that this one does not have.
    mutating func keepOthers(from other: CachedViews) {
        self.views += other.views.filter { view in
            !self.views.contains { $0.kind == view.kind && $0.key == view.key }
        }
    }

    public subscript(topic: ViewTopic) -> Registry? {
        (self.views.first { $0.isOf(topic) } ?? self.views.first { $0.isPart(of: topic) })?.registry
    }

    /// One registry for each topic.
    var registries: [Registry] { self.views.compactMap(\.registry) }
}
