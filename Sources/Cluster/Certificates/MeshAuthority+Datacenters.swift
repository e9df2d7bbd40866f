import Cryptography
import FoundationEssentials

/// The part of the primary datacenter's CA that its secondaries copy. It contains no secret.
public struct SharedAuthority: Sendable, Codable {
    let trustDomain: String
    let settings: MeshAuthoritySettings
    let roots: [MeshAuthorityState.Root]

    /// The certificate of the active root, in PEM.
    public var activeRoot: String { self.roots.first?.certificate ?? "" }

    /// True if the primary keeps an old root until it hears from this datacenter.
    public func awaits(_ member: String) -> Bool { self.roots.dropFirst().contains { !$0.isLeft(by: [member]) } }
}

/// A secondary's message to the primary's CA.
public struct MemberRequest: Sendable, Codable {
    /// The active root as the secondary knows it, in PEM.
    public let root: String
    /// A PKCS #10 request for an intermediate, in PEM. Without it, the secondary says that it signs under `root` now.
    public let request: String?

    public init(root: String, request: String?) { (self.root, self.request) = (root, request) }

    func key() throws(CertificatesError) -> PublicKey {
        guard let text = self.request, text.utf8.count <= 16 * 1024,
            let parsed = try? CertificateRequest(der: PEM(text).bytes), parsed.publicKey.kind == .elliptic(.p256),
            parsed.isSigned
        else { throw .invalidSetting("not a certificate signing request for a P-256 key") }
        return parsed.publicKey
    }

    /// The common name of the intermediate. Throws if the request is invalid.
    public func name() throws(CertificatesError) -> String {
        let key: PublicKey = try self.key()
        return MeshSigningPair.name("Serai mesh intermediate", key).commonName ?? ""
    }
}

extension MeshAuthorityState.Root {
    func isLeft(by members: [String]) -> Bool { members.allSatisfy { self.leftBy?.contains($0) == true } }
}

extension MeshAuthorityState {
    /// A `SharedAuthority` in JSON. New intermediates and new keys of the cluster do not change it.
    public var sharedPart: [UInt8] {
        let roots: [Root] = self.roots.map {
            Root(
                certificate: $0.certificate, sealedKey: nil, crossCertificate: $0.crossCertificate,
                longestLeaf: $0.longestLeaf, leftBy: $0.leftBy)
        }
        return Self.sorted(SharedAuthority(trustDomain: self.trustDomain, settings: self.settings, roots: roots))
    }
}

extension MeshAuthority {
    /// True if all path lengths allow so many CAs below the certificate that signs leaves.
    func signerAllows(authorities count: Int) -> Bool {
        let chain: [String] = self.state.signer.certificates + [self.activeRoot]
        return chain.indices.allSatisfy { position in
            let depth: Int = (try? MeshCertificate(pem: chain[position]))?.depth ?? 0
            return depth >= position + count
        }
    }

    // MARK: - At the primary

    /// Signs a secondary's intermediate. It has no path length, so that it can cross-sign a new root after a promotion.
    /// - Returns: the intermediate, then the certificates between it and the root, in PEM.
    public func sign(_ wanted: MemberRequest, now: UnixSeconds) throws(CertificatesError) -> String {
        var pair: MeshSigningPair = try self.issuer().signer
        var between: [String] = self.state.signer.certificates
        if let root = try self.openRoot() {
            (pair, between) = (root, [])
        } else if !self.signerAllows(authorities: 1) {
            throw .invalidSetting(
                "the primary's IntermediateCert allows no further intermediate (path length): "
                    + "give it one that does, or the key of its root")
        }
        let certificate: MeshCertificate = try pair.intermediate(
            for: wanted.key(), pathLength: nil, trustDomain: self.state.trustDomain,
            life: self.state.settings.intermediateLife, now: now)
        return certificate.pem + between.joined()
    }

    /// Notes that a secondary signs under the active root. The older roots stay until its last leaves have ended.
    public mutating func noteMove(of member: String, at index: UInt64, now: UnixSeconds) {
        for (position, root) in self.state.roots.enumerated().dropFirst() where !root.isLeft(by: [member]) {
            let end: Int64 = now.adding(seconds: 2 * root.longestLeaf).rawValue
            self.state.roots[position].leftBy = (root.leftBy ?? []) + [member]
            self.state.roots[position].keptUntil = root.keptUntil.map { max($0, end) }
            self.state.noteIndex(index)
        }
    }

    /// True if that secondary may still sign under an old root.
    public func awaits(_ member: String) -> Bool { self.state.roots.dropFirst().contains { !$0.isLeft(by: [member]) } }

    // MARK: - At a secondary

    /// Creates a secondary's CA from the primary's response to `request`.
    /// - Parameter former: the stored state, with its modify index. Only the create indexes of its roots stay.
    public init(
        under shared: SharedAuthority, _ request: IntermediateRequest, signed pem: String,
        after former: MeshAuthorityState?, at index: UInt64, sealer: Sealer, now: UnixSeconds
    ) throws(CertificatesError) {
        let root: MeshCertificate = try .init(pem: shared.activeRoot)
        let chain: [MeshCertificate] = try GivenAuthority.chain(pem, to: root)
        var end: UnixSeconds = root.notAfter
        for certificate in chain {
            try GivenAuthority.checkTime(certificate, "the primary's response", now)
            end = min(end, certificate.notAfter)
        }
        let pair: MeshSigningPair = try .init(chain[0], request.key)
        let given: GivenAuthority = .init(
            kind: .intermediate(pair, between: Array(chain.dropFirst()), root: root), mark: MeshAuthorityState.Given())
        try self.init(given, shared.settings, shared.trustDomain, sealer, now)
        self.state.signer.renewAtPrimary = now.rawValue + max(10, (end.rawValue - now.rawValue) / 2)
        self.take(shared.roots, after: former, at: index)
    }

    public func needsIntermediate(under shared: SharedAuthority, now: UnixSeconds) -> Bool {
        guard let due = self.state.signer.renewAtPrimary, now.rawValue < due else { return true }
        return self.state.trustDomain != shared.trustDomain || self.activeRoot != shared.activeRoot
            || (try? self.issuer()) == nil
    }

    /// Takes the primary's roots and settings, gives up the own root's key, and keeps the intermediate. While that is under
    /// another root than the primary's, new roots are only added. Another trust domain changes nothing.
    public mutating func follow(_ shared: SharedAuthority, at index: UInt64) {
        guard self.state.trustDomain == shared.trustDomain else { return }
        var former: MeshAuthorityState = self.state
        former.noteIndex(index)
        var roots: [MeshAuthorityState.Root] = shared.roots
        if self.activeRoot != shared.activeRoot {
            let new: [MeshAuthorityState.Root] = roots.filter { !self.trusts(root: $0.certificate) }
            roots = Array((former.roots + new).prefix(2 * Self.mostRoots))
            roots[0].longestLeaf = max(roots[0].longestLeaf, shared.settings.leafLife)
        }
        var next: MeshAuthority = self
        next.take(roots, after: former, at: index)
        next.state.settings = shared.settings
        next.state.given = MeshAuthorityState.Given()
        next.state.sealedConfig = nil
        next.state.hidesSecrets = nil
        next.state.signer.renewAt = nil
        next.state.signer.renewAtPrimary = former.signer.renewAtPrimary ?? 0
        if next.state != former { self = next }
    }

    private mutating func take(_ roots: [MeshAuthorityState.Root], after former: MeshAuthorityState?, at index: UInt64)
    {
        var former: MeshAuthorityState? = former
        former?.noteIndex(index)
        self.state.roots = roots.map { root in
            MeshAuthorityState.Root(
                certificate: root.certificate, sealedKey: nil, crossCertificate: root.crossCertificate,
                longestLeaf: root.longestLeaf,
                createIndex: former?.roots.first { $0.certificate == root.certificate }?.createIndex ?? 0)
        }
    }
}
