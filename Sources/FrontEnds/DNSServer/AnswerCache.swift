import AccessPolicy
import ClusterAPI
import DNSCodec
import Registry
import Synchronization
import Units

/// The possible records for a service or an address, before instances are shuffled and limited.
struct PreparedAnswer: Sendable {
    struct Item: Sendable {
        /// A, AAAA, CNAME, SRV or PTR.
        var data: DNSRecordData
        /// The questions that this item answers. An instance may have a separate address for each family.
        var questions = AddressQuestions.all
        var additional: [DNSRecord] = []
        /// The target if it is a host name whose address other DNS servers know.
        var host: DNSName?
    }

    /// False if no instance may be returned. Then the name does not exist.
    var isThere: Bool
    var items: [Item] = []
    var hasHosts = false
    /// The TTL of a prepared query's answer.
    var timeToLive: UInt32 = 0
    /// True if the items are in an order that was made for one question. Such answers are not cached.
    var isSorted = false
    /// True if the answer was made for one client's address.
    var dependsOnClient = false
    /// True if another agent could get another order.
    var dependsOnAgent: Bool = false
    /// True if a token other than the asker's decided what the answer contains. It can expire without a change of the state.
    var dependsOnToken = false
    /// True if rows were left out that the asker may not see.
    var hidesRows: Bool = false
    /// True if a prepared query has found nothing here, and names other places.
    var failsOver: Bool = false

    /// A rough estimate of the memory used, rather too high.
    var bytes: Int {
        self.items.reduce(256) { sum, item in
            item.additional.reduce(sum + 128 + item.data.roughSize) { $0 + 96 + $1.name.wireLength + $1.data.roughSize }
        }
    }
}

extension DNSRecordData {
    fileprivate var roughSize: Int {
        switch self {
        case .a, .aaaa: 48
        case .cname(let name), .ns(let name), .ptr(let name): 48 + name.wireLength
        case .srv(let location): 64 + location.target.wireLength
        case .soa: 640
        case .txt(let strings): strings.reduce(48) { $0 + 48 + $1.count }
        case .other(_, let bytes): 48 + bytes.count
        }
    }
}

/// Caches each prepared answer as long as the rows that it was made from are unchanged: those of one service or one view, or else
/// the whole catalog. Callers with the same rights for nodes and services share their answers.
final class AnswerCache: Sendable {
    struct Key: Hashable, Sendable {
        enum Kind: Hashable, Sendable {
            /// Names are in lower case, because the catalog ignores case. They are compared as bytes, because Swift
            /// treats different spellings of one letter as equal.
            case addresses(service: ByteKey, tag: ByteKey?, port: ByteKey?)
            case locations(service: ByteKey, tag: ByteKey?, port: ByteKey?)
            case names(IPAddress)
            case query(name: ByteKey, isLocation: Bool)
            case mesh(MeshName, service: ByteKey, isLocation: Bool)
        }

        var kind: Kind
        var domain: DNSName
        /// Nil for this one.
        var datacenter: String?
        var isTranslated: Bool = false
        fileprivate var rights: [UInt8] = []

        init(kind: Kind, domain: DNSName) { (self.kind, self.domain) = (kind, domain) }

        var bytes: Int {
            switch self.kind {
            case .addresses(let service, let tag, let port), .locations(let service, let tag, let port):
                2 * (service.count + (tag?.count ?? 0) + (port?.count ?? 0))
            case .names: 64
            case .query(let name, _), .mesh(_, let name, _): 2 * name.count
            }
        }
    }

    /// An answer is valid while this value is the same.
    private enum Stamp: Equatable {
        /// The indexes of one service, and of the last restore.
        case service(UInt64, UInt64)
        /// The hashes of tables. They tell states apart even if an agent has added its own rows, or if indexes have gone back.
        case tables(nodes: UInt128, services: UInt128, checks: UInt128, documents: UInt128)

        init(_ kind: Key.Kind, in registry: Registry, isWhole: Bool) {
            var readsDocuments: Bool = false
            switch kind {
            case .addresses(let service, _, _) where isWhole, .locations(let service, _, _) where isWhole:
                self = .service(registry.serviceIndex(service), registry.restoreIndex)
                return
            case .addresses, .locations, .names: break
            case .query, .mesh: readsDocuments = true
            }
            let hashes: StateHashes = registry.hashes
            self = .tables(
                nodes: hashes.nodes, services: hashes.services, checks: hashes.checks,
                documents: readsDocuments ? hashes.documents : 0)
        }
    }

    private let limit: Int
    private let entries: Mutex<SizedCache<Key, (stamp: Stamp, answer: PreparedAnswer)>>

    init(limit: ByteCount) {
        self.limit = limit.rawValue
        self.entries = Mutex(SizedCache(limit: limit.rawValue))
    }

    func answer(_ key: Key, for asker: DNSAsker, in registry: Registry, make: () -> PreparedAnswer) -> PreparedAnswer {
        if self.limit <= 0 { return make() }
        let stamp: Stamp = .init(key.kind, in: registry, isWhole: asker.hasWholeState && key.datacenter == nil)
        var key: Key = key
        key.rights = asker.caller.catalogRights
        if let found = self.entries.withLock({ $0.value(for: key) }), found.stamp == stamp { return found.answer }
        let made = make()
        if made.isSorted || made.dependsOnAgent || made.dependsOnClient || made.dependsOnToken { return made }
        let bytes = made.bytes + key.bytes + key.rights.count
        // Don't cache a very large answer. It would push out all others.
        if bytes > self.limit / 4 { return made }
        self.entries.withLock { $0.store((stamp, made), for: key, bytes: bytes, isMinor: !made.isThere) }
        return made
    }

    func removeUnused() { self.entries.withLock { $0.removeUnused() } }
}
