import Registry
import Units

// On a server, any state answers these queries. On an agent, the view `ViewTopic.meshPolicy` gives the same answers.

extension ViewTopic {
    /// All config entries that the functions below read.
    public static let meshPolicy = ViewTopic.documents(
        "api-gateway", "file-system-certificate", "http-route", "ingress-gateway", "inline-certificate",
        "jwt-provider", "mesh", "proxy-defaults", "service-defaults", "service-intentions", "service-resolver",
        "service-router",
        "service-splitter", "tcp-route", "terminating-gateway", "virtual-address")
}

extension Registry {
    /// Who may talk to a service. Only changes that affect this destination wake a waiter.
    public func rules(toward destination: String, fallback: Intention.Action) -> Answer<DestinationRules> {
        let found: Answer<[Document]> = self.intentionDocuments(toward: destination)
        var rules: DestinationRules = DecodedDocuments.value(of: found.value) {
            DestinationRules(intentions: found.value.enforcedIntentions(at: nil).firstOfEachSource, fallback: .deny)
        }
        rules.fallback = fallback
        return self.completing(rules, toward: destination, found)
    }

    /// Which services of a peer may talk to a service that is exported to it. Only intentions that name the peer admit them.
    public func rules(toward destination: String, fromPeer peer: String) -> Answer<DestinationRules> {
        let found: Answer<[Document]> = self.intentionDocuments(toward: destination)
        let intentions: [Intention] = found.value.enforcedIntentions(at: peer).firstOfEachSource
        return self.completing(DestinationRules(intentions: intentions, fallback: .deny), toward: destination, found)
    }

    private func completing(
        _ written: DestinationRules, toward destination: String, _ found: Answer<[Document]>
    ) -> Answer<DestinationRules> {
        let mesh: Answer<MeshSettings> = self.meshSettings()
        var rules: DestinationRules = written
        // `found` has the index and the watch of this entry.
        rules.token = self.configEntry(.serviceIntentions, destination).value.flatMap { TokenRequirement($0.fields) }
        rules.normalization = mesh.value.normalization
        return Answer(value: rules, index: max(found.index, mesh.index), watch: found.watch + mesh.watch)
    }

    /// Returns whether a service may connect to another one, or send it a request.
    /// - Parameter request: nil to check only the connection.
    public func decision(
        from source: String, at peer: String? = nil, to destination: String, request: RequestFacts?,
        fallback: Intention.Action
    ) -> Answer<Intention.Action> {
        self.verdict(from: source, at: peer, to: destination, request: request, fallback: fallback).map(\.action)
    }

    /// All intentions whose destination is this service or `*`, in order of evaluation. Includes those that never apply
    /// because another one for the same source comes first.
    /// - Parameter peer: of the sources; nil for this mesh.
    public func intentions(toward destination: String, fromPeer peer: String? = nil) -> Answer<[Intention]> {
        self.intentionDocuments(toward: destination).map { $0.enforcedIntentions(at: peer) }
    }

    /// The same with the sources of this mesh and of all peers.
    public func allIntentions(toward destination: String) -> Answer<[Intention]> {
        self.intentionDocuments(toward: destination).map { (documents: [Document]) -> [Intention] in
            documents.flatMap { $0.intentions(orDenying: nil) }.sorted(by: Intention.isAskedBefore)
        }
    }

    /// A checksum of the entries that say who may call a service. Nodes of different versions compare it, so it must never change.
    public func intentionStamp(of destination: String) -> String {
        let documents: [Document] = self.intentionDocuments(toward: destination).value
        return DecodedDocuments.value(of: documents) { IntentionStamp(documents) }.text
    }

    private func intentionDocuments(toward destination: String) -> Answer<[Document]> {
        let names = destination == Intention.anyone ? [destination] : [destination, Intention.anyone]
        let kind = ConfigEntry.Kind.serviceIntentions.rawValue
        let entries = names.map { self.document(kind, namedExactly: ConfigEntry.documentName($0)) }
        return Answer(
            value: entries.compactMap(\.value),
            index: entries.map(\.index).max() ?? 0, watch: entries.flatMap(\.watch))
    }

    /// All intentions whose source is this service or `*`, in order of evaluation.
    public func intentions(from source: String, at peer: String? = nil) -> Answer<[Intention]> {
        let source = source.asciiLowercased
        return self.configEntries(.serviceIntentions, mentioning: source, Intention.anyone).map { entries in
            let all: [Intention] = entries.flatMap(\.allIntentions).filter { $0.peer == peer }
            return all.filter { $0.source == Intention.anyone || $0.source.asciiLowercased == source }
                .sorted(by: Intention.isAskedBefore)
        }
    }

    /// All intentions for the services of this mesh, in order of evaluation.
    public func intentions() -> Answer<[Intention]> {
        self.allIntentions().map { all in all.filter { $0.peer == nil } }
    }

    /// With those for the services of peers.
    public func allIntentions() -> Answer<[Intention]> {
        self.documents(ConfigEntry.Kind.serviceIntentions.rawValue).map { documents in
            documents.flatMap { $0.intentions ?? [] }.sorted(by: Intention.isAskedBefore)
        }
    }

    /// The settings for a service's proxies. The service does not need to exist.
    public func serviceSettings(_ service: String) -> Answer<ServiceSettings> {
        let proxies = self.configEntry(.proxyDefaults, "global")
        let own = self.configEntry(.serviceDefaults, service)
        let mesh = self.meshSettings()
        var settings = ServiceSettings(proxyDefaults: proxies.value?.fields, serviceDefaults: own.value?.fields)
        settings.mesh = mesh.value
        return Answer(
            value: settings, index: max(proxies.index, own.index, mesh.index),
            watch: proxies.watch + own.watch + mesh.watch)
    }

    /// The protocol that a service would have with these `service-defaults`, or without any.
    public func `protocol`(withDefaults entry: ConfigEntry?) -> ServiceProtocol {
        ServiceSettings(
            proxyDefaults: self.configEntry(.proxyDefaults, "global").value?.fields, serviceDefaults: entry?.fields
        ).protocol
    }

    public func meshSettings() -> Answer<MeshSettings> {
        self.configEntry(.mesh, "mesh").map { entry in entry.map { MeshSettings($0.fields) } ?? MeshSettings() }
    }

    /// Nil when the entry does not exist.
    public func ingressGateway(_ name: String) -> Answer<IngressGateway?> {
        self.configEntry(.ingressGateway, name).map { $0.map { IngressGateway($0) } }
    }
}

private struct IntentionStamp: Sendable {
    let text: String

    /// FNV-1a.
    init(_ documents: [Document]) {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        for document in documents {
            for byte in document.body { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
        }
        self.text = String(hash, radix: 16)
    }
}

extension DestinationRules {
    /// The rules by `service-intentions` entries that are not in a registry.
    /// - Parameter peer: of the sources. Nil for this mesh.
    public init(
        toward destination: String, fromPeer peer: String? = nil, in entries: [ConfigEntry], fallback: Intention.Action
    ) {
        let own = entries.first { ConfigEntry.documentName($0.name) == ConfigEntry.documentName(destination) }
        let everyone = entries.first { $0.name == Intention.anyone }
        let intentions = [own, everyone].compactMap { $0 }.flatMap(\.allIntentions).filter { $0.peer == peer }
        self.init(
            intentions: intentions.sorted(by: Intention.isAskedBefore).firstOfEachSource,
            fallback: peer == nil ? fallback : .deny, token: own.flatMap { TokenRequirement($0.fields) })
    }
}

extension [Intention] {
    /// With names as in certificates. A later intention for the same source never applies.
    fileprivate var firstOfEachSource: [Intention] {
        var sources: Set<String> = []
        return self.map(\.folded).filter { sources.insert($0.source).inserted }
    }
}

extension Intention {
    /// In descending order of precedence, then by peer and name.
    static func isAskedBefore(_ left: Intention, _ right: Intention) -> Bool {
        if left.precedence != right.precedence { return left.precedence > right.precedence }
        if left.peer != right.peer { return (left.peer ?? "") < (right.peer ?? "") }
        let (first, second) = (left.source.asciiLowercased, right.source.asciiLowercased)
        if first != second { return first.utf8.lexicographicallyPrecedes(second.utf8) }
        return left.destination.asciiLowercased.utf8.lexicographicallyPrecedes(right.destination.asciiLowercased.utf8)
    }

    /// The intention with names in lower case, as in certificates.
    fileprivate var folded: Intention {
        var intention = self
        intention.source = self.source.asciiLowercased
        intention.destination = self.destination.asciiLowercased
        return intention
    }
}

extension Document {
    /// In order of evaluation. Nil for an entry that this version can't read.
    fileprivate var intentions: [Intention]? {
        DecodedDocuments.value(of: [self]) { ConfigEntry(self)?.allIntentions.sorted(by: Intention.isAskedBefore) }
    }

    /// It is unknown whom an unreadable entry would deny, so it denies everyone.
    fileprivate func intentions(orDenying peer: String?) -> [Intention] {
        self.intentions ?? [
            Intention(source: Intention.anyone, destination: self.name, rule: .action(.deny), peer: peer)
        ]
    }
}

extension [Document] {
    /// In order of evaluation.
    fileprivate func enforcedIntentions(at peer: String?) -> [Intention] {
        let all: [Intention] = self.flatMap { $0.intentions(orDenying: peer) }
        return all.filter { $0.peer == peer }.sorted(by: Intention.isAskedBefore)
    }
}
