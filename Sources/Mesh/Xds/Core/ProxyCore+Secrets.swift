import Certificates
import ClusterAPI
import Logging
import MeshPolicy
import Registry
import Units

// Roots, leaves, the certificates that API gateways show to their clients, and the keys with which proxies check tokens.

extension ProxyCore {
    struct Secrets {
        var trustDomain: String?
        var roots: EncodedResource?
        /// The certificate of each service, with its key. Terminating gateways get it under another name.
        var leaves: [String: (own: EncodedResource, gateways: EncodedResource)] = [:]
        var certificates: [CertificateReference: EncodedResource] = [:]
        /// The certificates that are being fetched, with the number of failures.
        var fetches: [CertificateReference: Int] = [:]
        /// The key sets. "" if one could not be loaded. Those from before the start stay until others have come.
        var tokenKeys: [TokenProvider.Keys: String] = [:]
        /// The key sets from before the start that no proxy has needed since. They are saved again only while settling.
        var unclaimedKeys: Set<TokenProvider.Keys> = []
        /// The sources whose last load has failed, with the number of failures in a row.
        var keyFailures: [TokenProvider.Keys: Int] = [:]
        /// The key sets that no proxy waits for any longer.
        var lateKeys: Set<TokenProvider.Keys> = []
    }

    // MARK: - Roots and leaves

    public mutating func update(_ roots: MeshRoots) -> [ProxyDirective] {
        do {
            let resource: EncodedResource = try .roots(roots)
            self.secrets.roots = resource
            self.clear(.roots)
            self.work.unassembled.formUnion(self.proxies.keys)
        } catch {
            let summary = "new root certificates can't be used: proxies keep the old ones"
            self.raise(.roots, Problem(summary: summary, reason: "\(error)"))
        }
        if self.secrets.trustDomain != roots.trustDomain {
            (self.secrets.trustDomain, self.policy.reader) = (roots.trustDomain, nil)
            if let registry = self.peers.rows?[.meshPeers] { self.setPeers(registry) }
            self.buildAll()
        }
        return self.finish()
    }

    public mutating func rootsNotLoaded(_ error: ClusterError) { self.problems.rootsError = error }

    public mutating func update(_ leaf: MeshLeaf, of service: String) -> [ProxyDirective] {
        let users: Set<String> = self.needs.users(of: .source(.leaf(service)))
        if users.isEmpty { return [] }
        do {
            let own: EncodedResource = try .leaf(leaf)
            let gateways: EncodedResource = try .leaf(leaf, as: MeshName.leaf(of: service))
            self.secrets.leaves[service] = (own, gateways)
            self.clear(.leaf(service))
            self.replace(.secret, own, in: users) { $0.registration.service == service }
            self.replace(.secret, gateways, in: users) { $0.snapshot?.represented.contains(service) == true }
        } catch {
            let summary = "a new certificate can't be used: the proxy keeps the old one"
            self.raise(.leaf(service), Problem(summary: summary, service: service, reason: "\(error)"))
        }
        return self.finish()
    }

    public mutating func leafNotLoaded(of service: String, _ error: ClusterError) -> [ProxyDirective] {
        let summary = "a service could not get a new certificate"
        self.raise(.leaf(service), Problem(summary: summary, service: service, reason: "\(error)"))
        return self.finish()
    }

    // MARK: - Certificates of API gateways

    /// Nil if the certificate is not here. It follows as soon as a server has sent it.
    mutating func certificate(_ reference: CertificateReference, of gateway: String) -> EncodedResource? {
        if case .files(let chain, let key) = reference.source {
            do { return try .certificate(reference, chain, key) } catch { self.raiseMissing(reference, gateway, error) }
        } else if self.secrets.certificates[reference] == nil, self.secrets.fetches[reference] == nil {
            self.secrets.fetches[reference] = 0
            self.continueFetch(reference, gateway)
        }
        return self.secrets.certificates[reference]
    }

    public mutating func fetched(_ reference: CertificateReference, gateway: String, chain: String, key: String)
        -> [ProxyDirective]
    {
        do {
            let secret: EncodedResource = try .certificate(
                MeshName.certificate(reference), chain, key, "the certificate \(reference.name)")
            self.secrets.certificates[reference] = secret
            self.replace(.secret, secret, in: self.needs.users(of: .certificate(reference)))
            self.endFetch(reference)
            return self.finish()
        } catch {
            return self.notFetched(reference, gateway: gateway, error)
        }
    }

    public mutating func notFetched(_ reference: CertificateReference, gateway: String, _ error: any Error)
        -> [ProxyDirective]
    {
        guard let earlier: Int = self.secrets.fetches[reference] else { return [] }
        self.secrets.fetches[reference] = earlier + 1
        let pause: Nanoseconds = Backoff(from: .milliseconds(200), to: .seconds(30)).shortest(after: earlier + 1)
        self.raiseMissing(reference, gateway, error)
        return self.finish() + [.pauseFetching(reference, gateway: gateway, pause.asDuration)]
    }

    public mutating func resumeFetching(_ reference: CertificateReference, gateway: String) -> [ProxyDirective] {
        self.continueFetch(reference, gateway)
        return self.finish()
    }

    private mutating func continueFetch(_ reference: CertificateReference, _ gateway: String) {
        guard !self.isStopping, self.needs.contains(.certificate(reference)) else { return self.endFetch(reference) }
        self.direct(.fetch(reference, gateway: gateway))
    }

    /// Unused certificates are dropped only here. So a gateway that connects again needs no server.
    private mutating func endFetch(_ reference: CertificateReference) {
        self.secrets.fetches[reference] = nil
        self.clear(.certificate(reference))
        self.secrets.certificates = self.secrets.certificates.filter { self.needs.contains(.certificate($0.key)) }
    }

    private mutating func raiseMissing(_ reference: CertificateReference, _ gateway: String, _ error: any Error) {
        self.raise(
            .certificate(reference),
            Problem(summary: "an API gateway waits for a certificate", reason: "\"\(reference.name)\": \(error)"),
            ["gateway": gateway])
    }

    // MARK: - Keys of issuers of tokens

    /// Follows the keys that a new snapshot needs. Returns true if the proxy must wait for a first load: without those keys, it
    /// would refuse valid tokens.
    mutating func awaitsKeys(of snapshot: ProxySnapshot, at id: String) -> Bool {
        if self.proxies[id]?.wantedKeys != snapshot.followedKeys {
            self.proxies[id]?.wantedKeys = snapshot.followedKeys
            self.updateNeeds(of: id)
        }
        return snapshot.issuers.filter(\.keys.isEmpty).compactMap(\.followedKeys).contains {
            self.secrets.tokenKeys[$0] == nil && !self.secrets.lateKeys.contains($0)
        }
    }

    /// Ends the wait for a slow source. The snapshots that wait may contain a deny.
    public mutating func keysAreLate(from source: TokenProvider.Keys) -> [ProxyDirective] {
        guard self.secrets.tokenKeys[source] == nil, self.secrets.lateKeys.insert(source).inserted else { return [] }
        self.work.outdated.formUnion(self.needs.users(of: .source(.tokenKeys(source))))
        return self.finish()
    }

    public mutating func keysLoaded(_ keys: String, from source: TokenProvider.Keys) -> [ProxyDirective] {
        if self.secrets.keyFailures.removeValue(forKey: source) != nil {
            self.direct(.log(.info, "the keys for tokens are known again", ["source": source.place]))
        }
        self.clear(.tokenKeys(source))
        return self.setKeys(keys, from: source, renewal: .seconds(source.renewal))
    }

    public mutating func keysNotLoaded(from source: TokenProvider.Keys, _ error: any Error) -> [ProxyDirective] {
        let known: String = self.secrets.tokenKeys[source] ?? ""
        let failures: Int = self.secrets.keyFailures[source, default: 0] + 1
        if failures == 1 {
            let summary =
                known.isEmpty
                ? "the keys for tokens are unknown: proxies refuse the requests that need one"
                : "the keys for tokens could not be renewed: proxies go on with the known ones"
            self.raise(.tokenKeys(source), Problem(summary: summary, reason: "\(error)"), ["source": source.place])
        }
        self.secrets.keyFailures[source] = failures
        let pause: Nanoseconds = Backoff(from: .seconds(1), to: .seconds(60)).shortest(after: failures)
        return self.setKeys(known, from: source, renewal: pause.asDuration)
    }

    private mutating func setKeys(_ keys: String, from source: TokenProvider.Keys, renewal: Duration)
        -> [ProxyDirective]
    {
        self.direct(.follow(.tokenKeys(source), after: renewal))
        if self.secrets.tokenKeys.updateValue(keys, forKey: source) != keys {
            self.work.isUnsaved = true
            self.work.outdated.formUnion(self.needs.users(of: .source(.tokenKeys(source))))
        }
        return self.finish()
    }
}

extension TokenProvider.Keys {
    /// The name in the log.
    fileprivate var place: String {
        switch self {
        case .written: "-"
        case .file(let path): path
        case .published(let publisher): publisher.url
        }
    }

    /// The seconds between two loads.
    fileprivate var renewal: Int {
        switch self {
        case .written: 86_400
        case .file: 30
        case .published(let publisher): publisher.renewal
        }
    }
}
