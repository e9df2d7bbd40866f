import TestSupport
import Xds

/// What a resource of the model means to an Envoy.
struct Meaning: Hashable {
    enum Flaw: CaseIterable {
        /// Envoy can't decode it, and applies nothing of the response.
        case malformed
        /// Envoy refuses it, and applies the rest of the response.
        case unusable
        /// Envoy refuses it while one of its clusters has revision 0.
        case picky
    }

    var name: String
    var revision = 0
    var flaw: Flaw?
    /// The clusters that it names itself.
    var clusters: [String] = []
    /// The route that a listener requests.
    var route: String?
}

/// An Envoy as its source describes it: `cds_api_helper.cc`, `lds_api.cc` and `delta_subscription_state.cc`.
/// It reads responses in their order, and answers each type when it likes.
struct ModelEnvoy {
    let variant: AdsSession.Variant
    /// The configuration in use.
    private(set) var has: [ResourceType: [String: Meaning]] = [:]
    /// New and changed clusters that wait for their endpoints. Meanwhile Envoy does not answer for clusters.
    private(set) var warming: Set<String> = []
    /// Requests on their way to the session.
    var outbox: [AdsRequest] = []
    /// Replaced and removed listeners keep their routes for a while.
    private(set) var draining: [String] = []
    /// The names of all resources that were refused for a cluster that does not exist.
    private(set) var unknownClusters: [String] = []
    private(set) var refusalCount = 0
    /// The versions that it reports after a reconnect. A refused response changes none of them.
    private var reported: [ResourceType: [String: String]] = [:]
    private var versions: [ResourceType: [String: String]] = [:]
    private var requested: [ResourceType: Set<String>] = [:]
    private var answers: [ResourceType: AdsRequest] = [:]
    private var nonces: [ResourceType: String] = [:]

    init(_ variant: AdsSession.Variant) {
        self.variant = variant
        self.connect()
    }

    subscript(type: ResourceType) -> [String: Meaning] { self.has[type] ?? [:] }

    /// False between a refused response and its repair. No server could know what such an Envoy has.
    var reportsTruly: Bool {
        guard self.variant == .incremental else { return true }
        let types: [ResourceType] = [.cluster, .listener, .route]
        return types.allSatisfy { self.reported[$0, default: [:]] == self.versions[$0, default: [:]] }
    }

    /// The clusters that its listeners and their routes use, and that it lacks.
    var gaps: [String] {
        let routes = self[.listener].values.compactMap { $0.route.flatMap { self[.route][$0] } }
        return (routes + self[.listener].values).flatMap(\.clusters).filter { self[.cluster][$0] == nil }
    }

    /// Begins a new stream. Clusters that are still warming take the endpoints that it has.
    mutating func connect() {
        (self.outbox, self.answers, self.nonces, self.warming) = ([], [:], [:], [])
        for type in [ResourceType.cluster, .endpoint, .listener, .route] {
            var request = AdsRequest(type: type)
            request.subscribe = self.requested[type, default: []].sorted()
            request.versions = self.variant == .incremental ? self.reported[type] ?? [:] : [:]
            if type == .cluster || type == .listener || !request.subscribe.isEmpty { self.outbox.append(request) }
        }
    }

    mutating func receive(_ response: AdsResponse, _ meanings: [String: Meaning], _ random: inout SeededGenerator) {
        let type = response.type
        let isWildcard = type == .cluster || type == .listener
        let sent = response.resources.compactMap { one in meanings[one.version].map { (one.version, $0) } }
        let wanted = sent.filter { isWildcard || self.requested[type, default: []].contains($0.1.name) }
        var removed = response.removed
        if self.variant == .whole, isWildcard {
            removed = Set(self[type].keys).subtracting(sent.map(\.1.name)).sorted()
        }
        var isRefused = wanted.contains { $0.1.flaw == .malformed }
        if !isRefused {
            for name in removed { self.remove(type, name) }
            for (version, meaning) in wanted where self.versions[type]?[meaning.name] != version || type == .endpoint {
                if self.refuses(meaning) {
                    isRefused = true
                    // Each route has its own watch, and the first refusal ends the round.
                    if !isWildcard, Bool.random(using: &random) { break }
                } else {
                    self.apply(type, meaning, version)
                }
            }
        }
        var answer = AdsRequest(type: type)
        answer.nonce = response.nonce
        if isRefused {
            answer.refusal = "refused"
            self.refusalCount += 1
        } else {
            for (version, meaning) in wanted { self.reported[type, default: [:]][meaning.name] = version }
            for name in removed { self.reported[type]?[name] = nil }
            // Envoy keeps a route that the server has removed.
            if type == .route { for name in removed { self.reported[type]?[name] = self.versions[type]?[name] } }
        }
        self.answers[type] = answer
        self.nonces[type] = response.nonce
        self.request()
    }

    private mutating func refuses(_ meaning: Meaning) -> Bool {
        if meaning.clusters.contains(where: { self[.cluster][$0] == nil }) {
            self.unknownClusters.append(meaning.name)
            return true
        }
        let isOld = meaning.clusters.contains { self[.cluster][$0]?.revision == 0 }
        return meaning.flaw == .unusable || meaning.flaw == .picky && isOld
    }

    private mutating func apply(_ type: ResourceType, _ meaning: Meaning, _ version: String) {
        if let route = self[type][meaning.name]?.route { self.draining.append(route) }
        self.has[type, default: [:]][meaning.name] = meaning
        self.versions[type, default: [:]][meaning.name] = version
        if type == .cluster { self.warming.insert(meaning.name) }
        if type == .endpoint { self.warming.remove(meaning.name) }
    }

    private mutating func remove(_ type: ResourceType, _ name: String) {
        switch type {
        case .cluster, .listener:
            if let route = self[type][name]?.route { self.draining.append(route) }
            if type == .cluster { self.warming.remove(name) }
            self.drop(type, name)
        case .endpoint: self.stopWaiting(for: name)
        case .route, .secret, .filter: break
        }
    }

    /// The cluster goes on without endpoints.
    mutating func stopWaiting(for cluster: String) {
        if self.warming.remove(cluster) != nil { self.drop(.endpoint, cluster) }
    }

    private mutating func drop(_ type: ResourceType, _ name: String) {
        self.has[type]?[name] = nil
        self.versions[type]?[name] = nil
        if type == .endpoint || type == .route { self.reported[type]?[name] = nil }
    }

    mutating func finishDraining() {
        self.draining.removeFirst()
        self.request()
    }

    /// Requests the endpoints and routes that it uses now, and gives up the others.
    private mutating func request() {
        let routes = Set(self[.listener].values.compactMap(\.route) + self.draining)
        for (type, used) in [(ResourceType.endpoint, Set(self[.cluster].keys)), (.route, routes)] {
            let before = self.requested[type] ?? []
            guard used != before else { continue }
            self.requested[type] = used
            for name in before.subtracting(used) { self.drop(type, name) }
            var request = AdsRequest(type: type)
            if self.variant == .whole {
                // Each request of this variant answers the last response, too.
                request = self.answers.removeValue(forKey: type) ?? request
                request.nonce = self.nonces[type] ?? ""
                request.subscribe = used.sorted()
            } else {
                request.subscribe = used.subtracting(before).sorted()
                request.unsubscribe = before.subtracting(used).sorted()
            }
            self.outbox.append(request)
        }
    }

    /// The types that it could answer now.
    var answerable: [ResourceType] { self.answers.keys.filter { $0 != .cluster || self.warming.isEmpty }.sorted() }

    mutating func answer(_ type: ResourceType) {
        guard var answer = self.answers.removeValue(forKey: type) else { return }
        if self.variant == .whole { answer.subscribe = self.requested[type, default: []].sorted() }
        self.outbox.append(answer)
    }
}
