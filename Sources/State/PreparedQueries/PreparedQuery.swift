import FoundationEssentials
import Registry
import Units

/// A stored query for a service, which clients execute by its id or name (see Consul's API documentation, "Prepared Queries").
///
/// It is stored as a document in the format of `Codable`. New fields must be optional, because existing documents do
/// not contain them.
public struct PreparedQuery: Sendable, Equatable, Codable {
    /// A UUID of 36 characters.
    public var id = ""
    /// Lookups ignore case; "" for none. For a template, this is the prefix of the names that it matches.
    public var name = ""
    /// The query is deleted with this session; "" for none.
    public var session = ""
    public var token = ""
    /// True if `token` is encrypted with the cluster's key. Otherwise nil.
    public var isTokenSealed: Bool?
    public var template = Template()
    public var service = Service()
    /// The TTL of its DNS answers, as a Go duration; "" for the service's TTL.
    public var timeToLiveText = ""
    public var createIndex: UInt64 = 0
    public var modifyIndex: UInt64 = 0

    // The document itself contains the other fields.
    private enum CodingKeys: String, CodingKey {
        case name, token, isTokenSealed, template, service
        case timeToLiveText = "timeToLive"
    }

    /// The settings with which a single query answers many names.
    public struct Template: Sendable, Equatable, Codable {
        /// "" for a query without a template, else `name_prefix_match`, which is the only type.
        public var type = ""
        /// A regular expression. `${match(N)}` returns its groups. "" for none.
        public var pattern = ""
        public var removesEmptyTags = false

        public init() {}
    }

    /// Which instances the query returns. Lists and maps that the client has not set are nil, and the API shows them as `null`.
    public struct Service: Sendable, Equatable, Codable {
        public var name = ""
        public var samenessGroup = ""
        /// The peer whose instances take the place of this datacenter's; "" for none.
        public var peer = ""
        public var failover = Failover()
        /// True also excludes instances with a warning.
        public var onlyPassing = false
        /// The ids of checks that are ignored.
        public var ignoredChecks: [String]?
        /// Sort the instances by their distance from this node. `_agent` means the agent that receives the query.
        public var near = ""
        /// An instance must have all of these tags, and none of those that begin with `!`.
        public var tags: [String]?
        public var nodeMeta: [String: String]?
        public var serviceMeta: [String: String]?
        /// True returns only instances that are part of the mesh.
        public var connect = false

        public init() {}

        /// Where the search begins. Nil for this datacenter.
        public var place: String? { self.peer.isEmpty ? nil : Place.of(peer: self.peer.lowercased()) }
    }

    /// Where to search when there is no healthy instance in this datacenter.
    public struct Failover: Sendable, Equatable, Codable {
        public var nearest = 0
        public var datacenters: [String]?
        public var targets: [Target]?

        /// The datacenters to try, each once.
        /// - Parameter linked: the nearest first.
        public func order(among linked: [String]) -> [String] {
            self.places(among: linked).filter { Place.peer(of: $0) == nil }
        }

        /// Like `order`, with the places of all named peers.
        public func places(among linked: [String]) -> [String] {
            var places: [String] = Array(linked.prefix(max(0, self.nearest)))
            places += (self.datacenters ?? []).filter { linked.contains($0) }
            for target in self.targets ?? [] where !target.peer.isEmpty || linked.contains(target.datacenter) {
                places.append(target.peer.isEmpty ? target.datacenter : Place.of(peer: target.peer.lowercased()))
            }
            var seen: Set<String> = []
            return places.filter { seen.insert($0).inserted }
        }

        public struct Target: Sendable, Equatable, Codable {
            public var peer = ""
            public var datacenter = ""

            public init() {}
        }

        public init() {}
    }

    public init() {}

    /// Stands for a token that is not shown.
    public static let hiddenToken = "<hidden>"

    public var isTemplate: Bool { !self.template.type.isEmpty }

    /// Nil when the service's TTL applies.
    public var timeToLive: Nanoseconds? {
        self.timeToLiveText.isEmpty ? nil : GoDuration.parse(self.timeToLiveText)
    }

    /// The node from which distances are measured; "" when the order does not matter.
    /// - Parameters:
    ///   - wish: the node that the client requests. It takes precedence over the query's own setting.
    ///   - agent: the node that received the request.
    ///   - client: the node that sent the request; "" when it is not a node of the cluster.
    public func near(_ wish: String = "", agent: String, client: () -> String) -> String {
        let wanted = wish.isEmpty ? self.service.near : wish
        return switch wanted {
        case "_agent": agent
        case "_ip": client()
        default: wanted
        }
    }
}

// MARK: - As a document

extension PreparedQuery {
    public static let kind = "prepared-query"
    /// The alias under which the single template without a name is stored.
    static let namelessTemplate = "\u{0}"

    /// The alias of the document.
    public var alias: String {
        if self.name.isEmpty { return self.isTemplate ? Self.namelessTemplate : "" }
        return self.name.lowercased()
    }

    /// The body of the document.
    public var body: [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        // The query contains only texts, whole numbers and flags, so encoding can't fail.
        return [UInt8]((try? encoder.encode(self)) ?? Data())
    }

    public var document: Document {
        Document(
            kind: Self.kind, name: self.id, alias: self.alias,
            owner: self.session.isEmpty ? .nobody : .session(self.session), body: self.body)
    }

    /// Nil for a body that this version can't read.
    public init?(_ document: Document) {
        guard let query = document.decoded(as: Self.self) else { return nil }
        self = query
        self.id = document.name
        switch document.owner {
        case .session(let id): self.session = id
        case .nobody, .node: break
        }
        self.createIndex = document.createIndex
        self.modifyIndex = document.modifyIndex
    }
}

/// Why a query has no answer. The texts are Consul's.
public enum PreparedQueryError: Error, Sendable, Equatable {
    /// The template is invalid or can't be evaluated.
    case badTemplate(String)
    /// A template can't be executed by its id, because its result depends on the requested name.
    case templateByID

    public var text: String {
        switch self {
        case .badTemplate(let text): text
        case .templateByID: "prepared query templates can only be resolved up by name, not by ID"
        }
    }
}
