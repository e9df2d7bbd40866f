import Cryptography
import FoundationEssentials

/// The mesh's own CA: its state and the key that decrypts it. It is a value. After a change, store `state` with
/// compare-and-set. If two servers change it at the same time, only one of the changes succeeds.
///
/// The root signs an intermediate certificate, and the intermediate signs the leaves. When a new root replaces an old
/// one, the old root also signs the new root's key. The old root stays trusted until no leaf under it can be valid any
/// more. So services can verify each other at all times, whichever roots they know.
public struct MeshAuthority: Sendable {
    public internal(set) var state: MeshAuthorityState
    private let sealer: Sealer
    /// False once the state has roots whose create index is not known yet.
    private var isAsStored = true

    public init(_ state: MeshAuthorityState, sealer: Sealer) {
        self.state = state
        self.sealer = sealer
    }

    /// Creates the first state of a cluster's CA.
    public init(
        clusterID: String, settings: MeshAuthoritySettings = MeshAuthoritySettings(),
        material: MeshAuthorityMaterial = MeshAuthorityMaterial(), sealer: Sealer, now: UnixSeconds
    ) throws(CertificatesError) {
        if let complaint = settings.complaint { throw .invalidSetting(complaint) }
        let trustDomain = Self.trustDomain(ofCluster: clusterID)
        try self.init(GivenAuthority(material, trustDomain: trustDomain, now: now), settings, trustDomain, sealer, now)
    }

    /// Creates the first state of a cluster's CA whose root is in Vault.
    public init(
        trustDomain: String, settings: MeshAuthoritySettings, intermediate: ExternalIntermediate, sealer: Sealer,
        now: UnixSeconds
    ) throws(CertificatesError) {
        try self.init(intermediate.given, settings, trustDomain, sealer, now)
    }

    init(
        _ given: GivenAuthority, _ settings: MeshAuthoritySettings, _ trustDomain: String, _ sealer: Sealer,
        _ now: UnixSeconds
    ) throws(CertificatesError) {
        let made = try Self.make(given, settings, trustDomain: trustDomain, sealer, now)
        self.init(
            MeshAuthorityState(
                trustDomain: trustDomain, settings: settings, given: given.mark, root: made.root, signer: made.signer),
            sealer: sealer)
    }

    public static func trustDomain(ofCluster id: String) -> String { "\(id).consul" }

    private static func make(
        _ given: GivenAuthority, _ settings: MeshAuthoritySettings, trustDomain: String, _ sealer: Sealer,
        _ now: UnixSeconds
    ) throws(CertificatesError) -> (root: MeshAuthorityState.Root, signer: MeshAuthorityState.Signer) {
        switch given.kind {
        case .nothing(let key):
            let root = try MeshSigningPair.root(
                key ?? .generate(), trustDomain: trustDomain, life: settings.rootLife, now: now)
            return try Self.below(root, settings, trustDomain: trustDomain, sealer, now)
        case .root(let root): return try Self.below(root, settings, trustDomain: trustDomain, sealer, now)
        case .intermediate(let signer, let between, let root):
            var sealed = try Self.seal(signer, between: between, sealer)
            sealed.renewAt = given.renewAt?.rawValue
            return (
                MeshAuthorityState.Root(certificate: root.pem, sealedKey: nil, longestLeaf: settings.leafLife), sealed
            )
        }
    }

    private static func below(
        _ root: MeshSigningPair, _ settings: MeshAuthoritySettings, trustDomain: String, _ sealer: Sealer,
        _ now: UnixSeconds
    ) throws(CertificatesError) -> (root: MeshAuthorityState.Root, signer: MeshAuthorityState.Signer) {
        let signer = try root.intermediate(trustDomain: trustDomain, life: settings.intermediateLife, now: now)
        let sealed = try sealer.seal(root.key.number.bytes, context: Self.place(of: root.certificate))
        return (
            MeshAuthorityState.Root(
                certificate: root.certificate.pem, sealedKey: Data(sealed), longestLeaf: settings.leafLife),
            try Self.seal(signer, between: [], sealer)
        )
    }

    // MARK: - Keys at rest

    /// The context for sealing a key. It contains the certificate's id, so a key that was moved to another certificate
    /// can't be opened.
    private static func place(of certificate: MeshCertificate) -> String { "connect-ca/\(certificate.id)" }

    private static func seal(
        _ signer: MeshSigningPair, between: [MeshCertificate], _ sealer: Sealer
    ) throws(CertificatesError) -> MeshAuthorityState.Signer {
        let sealed = try sealer.seal(signer.key.number.bytes, context: Self.place(of: signer.certificate))
        return MeshAuthorityState.Signer(
            certificates: ([signer.certificate] + between).map(\.pem), sealedKey: Data(sealed))
    }

    private func open(_ certificate: String, _ sealedKey: Data) throws(CertificatesError) -> MeshSigningPair {
        let certificate = try MeshCertificate(pem: certificate)
        let bytes = try self.sealer.open([UInt8](sealedKey), context: Self.place(of: certificate))
        guard let key = try? PrivateKey(number: SecretBytes(bytes), of: certificate.certificate.publicKey) else {
            throw .malformedKey("the mesh CA's key can't be read")
        }
        return try MeshSigningPair(certificate, key)
    }

    /// Nil when the cluster does not have the active root's key.
    func openRoot() throws(CertificatesError) -> MeshSigningPair? {
        guard let sealedKey = self.state.roots[0].sealedKey else { return nil }
        return try self.open(self.state.roots[0].certificate, sealedKey)
    }

    /// Signs leaves, until the state changes.
    public func issuer() throws(CertificatesError) -> MeshIssuer {
        let signer = try self.open(self.state.signer.certificates[0], self.state.signer.sealedKey)
        return MeshIssuer(
            trustDomain: self.state.trustDomain, rootID: try MeshCertificate(pem: self.state.roots[0].certificate).id,
            leafLife: self.state.settings.leafLife, signer: signer, path: self.state.path.joined())
    }

    // MARK: - The configuration as it was written

    private static let configPlace = "connect-ca/config"

    /// The API's `Config` in JSON, with its secrets. Nil if nobody has set it.
    public func writtenConfig() throws(CertificatesError) -> [UInt8]? {
        guard let sealed = self.state.sealedConfig else { return nil }
        return try self.sealer.open([UInt8](sealed), context: Self.configPlace)
    }

    /// - Parameter index: the modify index of the stored document.
    public mutating func keep(config: [UInt8], hidesSecrets: Bool = false, at index: UInt64) throws(CertificatesError) {
        if (try? self.writtenConfig()) == config, hidesSecrets == (self.state.hidesSecrets ?? false) { return }
        // A root that is new in this change gets its index with the next one.
        if self.isAsStored { self.state.noteIndex(index) }
        self.state.sealedConfig = Data(try self.sealer.seal(config, context: Self.configPlace))
        self.state.hidesSecrets = hidesSecrets ? true : nil
    }

    // MARK: - A new key of the cluster

    /// The state with all secrets sealed by the key in use. Nil if they are already.
    /// - Parameter index: the modify index of the stored document.
    public func sealedAgain(at index: UInt64) throws(CertificatesError) -> MeshAuthorityState? {
        let present = self.sealer.withoutOtherKeys
        func again(_ sealed: Data, _ context: String) throws(CertificatesError) -> Data {
            if (try? present.open([UInt8](sealed), context: context)) != nil { return sealed }
            return Data(try present.seal(self.sealer.open([UInt8](sealed), context: context), context: context))
        }
        var state = self.state
        for (position, root) in state.roots.enumerated() {
            guard let key = root.sealedKey else { continue }
            state.roots[position].sealedKey = try again(key, Self.place(of: MeshCertificate(pem: root.certificate)))
        }
        let signer = try MeshCertificate(pem: state.signer.certificates[0])
        state.signer.sealedKey = try again(state.signer.sealedKey, Self.place(of: signer))
        if let config = state.sealedConfig { state.sealedConfig = try again(config, Self.configPlace) }
        if state == self.state { return nil }
        state.noteIndex(index)
        return state
    }

    // MARK: - Changes

    /// Applies new settings. Other keys or certificates bring a new intermediate, and a new root unless they name one
    /// that is trusted already.
    ///
    /// - Parameters:
    ///   - material: nil keeps the present keys and certificates, also those under a root in Vault.
    ///   - withoutCrossSigning: continue even if the old root can't sign the new one. Services that do not know the new
    ///     root yet will then reject services with a leaf under it.
    ///   - index: the modify index of the stored document.
    /// - Returns: true when another root is active.
    public mutating func configure(
        _ settings: MeshAuthoritySettings, _ material: MeshAuthorityMaterial?, withoutCrossSigning: Bool = false,
        at index: UInt64, now: UnixSeconds
    ) throws(CertificatesError) -> Bool {
        if let complaint = settings.complaint { throw .invalidSetting(complaint) }
        var given: GivenAuthority?
        if var material, self.state.isInVault || material != self.state.shownMaterial {
            if material.privateKey == MeshAuthorityMaterial.hiddenKey, let key = try self.givenKey() {
                material.privateKey = key.pem
            }
            given = try GivenAuthority(material, trustDomain: self.state.trustDomain, now: now)
            if given?.mark == self.state.given, !self.state.isInVault { given = nil }
        }
        return try self.change(settings, given, withoutCrossSigning: withoutCrossSigning, at: index, now: now)
    }

    /// Applies new settings with an intermediate from Vault.
    public mutating func configure(
        _ settings: MeshAuthoritySettings, intermediate: ExternalIntermediate, withoutCrossSigning: Bool = false,
        at index: UInt64, now: UnixSeconds
    ) throws(CertificatesError) -> Bool {
        try self.change(settings, intermediate.given, withoutCrossSigning: withoutCrossSigning, at: index, now: now)
    }

    private mutating func change(
        _ settings: MeshAuthoritySettings, _ given: GivenAuthority?, withoutCrossSigning: Bool, at index: UInt64,
        now: UnixSeconds
    ) throws(CertificatesError) -> Bool {
        var next = self
        next.state.noteIndex(index)
        let before = next.state
        next.state.settings = settings
        next.state.roots[0].longestLeaf = max(next.state.roots[0].longestLeaf, settings.leafLife)
        if let given { try next.rotate(to: given, withoutCrossSigning: withoutCrossSigning, now: now) }
        next.isAsStored = false
        // If nothing has changed, nothing needs to be stored.
        if next.state != before { self = next }
        return next.state.roots[0].certificate != before.roots[0].certificate
    }

    /// The private key that the operator has given. Nil if there is none.
    private func givenKey() throws(CertificatesError) -> PrivateKey? {
        if self.state.given.keyHash.isEmpty { return nil }
        if let root = try self.openRoot() { return root.key }
        return try self.issuer().signer.key
    }

    private mutating func rotate(
        to given: GivenAuthority, withoutCrossSigning: Bool, now: UnixSeconds
    ) throws(CertificatesError) {
        var made = try Self.make(given, self.state.settings, trustDomain: self.state.trustDomain, self.sealer, now)
        let new = try MeshCertificate(pem: made.root.certificate)
        let known = self.place(ofRoot: new)
        if let known {
            // All services trust this root already, so it needs no signature of the active one.
            let old = self.state.roots.remove(at: known)
            made.root.crossCertificate = old.crossCertificate
            made.root.longestLeaf = max(made.root.longestLeaf, old.longestLeaf)
            if old.certificate == made.root.certificate { made.root.createIndex = old.createIndex }
            if known > 0 { self.state.roots[0].crossCertificate = "" }
        } else if let old = try self.openRoot(), (old.certificate.depth ?? 0) > made.signer.certificates.count {
            // The old root's path length allows the new root and the intermediates below it.
            made.root.crossCertificate = try old.crossSign(new, trustDomain: self.state.trustDomain).pem
        } else if self.state.isDelegated, self.signerAllows(authorities: 1 + made.signer.certificates.count) {
            let cross: MeshCertificate = try self.issuer().signer.crossSign(new, trustDomain: self.state.trustDomain)
            made.root.crossCertificate = cross.pem + self.state.signer.certificates.joined()
        } else if !withoutCrossSigning {
            throw .invalidSetting(Self.withoutCrossCertificate(""))
        }
        if known != 0 {
            // The old root is kept for twice the life of a leaf, because agents that were disconnected may have
            // received a leaf under it late.
            self.state.roots[0].keptUntil = now.adding(seconds: 2 * self.state.roots[0].longestLeaf).rawValue
            self.state.roots[0].sealedKey = nil
        }
        self.state.roots.insert(made.root, at: 0)
        self.state.signer = made.signer
        self.state.given = given.mark
        self.state.roots.removeSubrange(min(Self.mostRoots, self.state.roots.count)...)
        self.state.endPath()
    }

    /// Makes a new root of the CA's own. The old one stays trusted.
    public mutating func replaceRoot(at index: UInt64, now: UnixSeconds) throws(CertificatesError) {
        try self.demandOwnRoot()
        let own: GivenAuthority = .init(kind: .nothing(nil), mark: self.state.given)
        _ = try self.change(self.state.settings, own, withoutCrossSigning: false, at: index, now: now)
    }

    /// Begins anew in another trust domain, with the same settings. No old root stays.
    public mutating func replaceTrustDomain(by clusterID: String, now: UnixSeconds) throws(CertificatesError) {
        try self.demandOwnRoot()
        let former: MeshAuthorityState = self.state
        self = try MeshAuthority(clusterID: clusterID, settings: former.settings, sealer: self.sealer, now: now)
        (self.state.sealedConfig, self.state.hidesSecrets) = (former.sealedConfig, former.hidesSecrets)
    }

    private func demandOwnRoot() throws(CertificatesError) {
        guard self.state.isInVault || self.state.given != MeshAuthorityState.Given() else { return }
        throw .invalidSetting("the root comes from Vault or from you: change that with serai connect ca set-config")
    }

    /// Ends the trust in all roots but the active one.
    public mutating func removeOldRoots(at index: UInt64) {
        guard self.state.roots.count > 1 else { return }
        self.state.noteIndex(index)
        self.state.roots.removeSubrange(1...)
        self.state.endPath()
    }

    /// Nil for a root that is not trusted.
    private func place(ofRoot root: MeshCertificate) -> Int? {
        self.state.roots.firstIndex { (try? MeshCertificate(pem: $0.certificate))?.isSameAuthority(as: root) ?? false }
    }

    /// The text of the refusal. `reason` is empty, or a sentence that ends with a space.
    public static func withoutCrossCertificate(_ reason: String) -> String {
        "\(Self.unsignedRoot), so services would refuse each other until all have the new root. "
            + "\(reason)Set ForceWithoutCrossSigning to accept this"
    }

    public static let unsignedRoot: String = "the current root can't sign the new one"

    // MARK: - A root in Vault

    /// The CA that has signed the intermediate. Nil for the built-in CA.
    public var vaultIssuer: ExternalIssuer? {
        guard self.state.isInVault else { return nil }
        let pem = self.state.signer.certificates.dropFirst().joined() + self.activeRoot
        return (try? MeshCertificate.all(in: pem)).map { ExternalIssuer(chain: $0) }
    }

    /// When Vault signs the next intermediate. Nil for the built-in CA, and for an intermediate that ends with its CA: no
    /// longer one can follow it.
    public var plannedRenewal: UnixSeconds? {
        guard let issuer = self.vaultIssuer, let end = self.signerExpiry, end.adding(seconds: 10) < issuer.end else {
            return nil
        }
        return self.state.vaultRenewal
    }

    /// The certificate of the active root, in PEM.
    public var activeRoot: String { self.state.roots[0].certificate }

    /// - Parameter pem: a root certificate.
    public func trusts(root pem: String) -> Bool {
        (try? MeshCertificate(pem: pem)).flatMap { self.place(ofRoot: $0) } != nil
    }

    /// Adds the signature of the previous CA for the active root. Call it after a change without cross-signing.
    public mutating func link(by crossCertificate: String, of previous: ExternalIssuer) throws(CertificatesError) {
        let chain = [try MeshCertificate(pem: crossCertificate)] + previous.chain.dropLast()
        self.state.roots[0].crossCertificate = chain.map(\.pem).joined()
    }

    // MARK: - Maintenance

    /// The largest number of trusted roots. More can only occur after many rotations within the life of a leaf.
    static let mostRoots = 8

    /// The changes made by `maintain`, as sentences for the log.
    public typealias Changes = [String]

    /// Performs the periodic work. It removes old roots, renews the intermediate after half of its life, and replaces a root of
    /// the CA's own making when a tenth of its life is left. It also replaces what it has made while the clock was ahead.
    /// An empty result means that there is nothing to store.
    ///
    /// A secondary datacenter must not call it: a delegated CA gets a root of its own here.
    /// - Parameter members: the other datacenters. An old root stays until each of them has left it.
    public mutating func maintain(
        at index: UInt64, now: UnixSeconds, members: [String] = []
    ) throws(CertificatesError) -> Changes {
        var next = self
        var changes: Changes = []
        // This throws for the CA of another cluster, also if it has no key of a root.
        _ = try self.issuer()
        if next.state.isDelegated {
            try next.rotate(
                to: GivenAuthority(kind: .nothing(nil), mark: next.state.given), withoutCrossSigning: true, now: now)
            for (position, root) in next.state.roots.enumerated().dropFirst() {
                next.state.roots[position].keptUntil = now.adding(seconds: 2 * root.longestLeaf).rawValue
            }
            changes.append("a new root was created, because this datacenter has no primary any more")
            if next.state.roots[0].crossCertificate.isEmpty {
                changes.append(
                    "\(Self.unsignedRoot) (path length): other datacenters trust it once they follow this one")
            }
        }
        for position in next.state.roots.indices.dropFirst() where next.state.roots[position].keptUntil == nil {
            let root: MeshAuthorityState.Root = next.state.roots[position]
            guard try MeshCertificate(pem: root.certificate).notBefore <= now else { continue }
            next.state.roots[position].keptUntil = now.adding(seconds: 2 * root.longestLeaf).rawValue
            changes.append("an old root is valid by this clock now, and stays for twice the life of a leaf")
        }
        let before = next.state.roots.count
        next.state.roots.removeAll { ($0.keptUntil ?? .max) <= now.rawValue && $0.isLeft(by: members) }
        if next.state.roots.count < before {
            next.state.endPath()
            changes.append("\(before - next.state.roots.count) old root(s) removed: no valid certificate needs them")
        }
        if let root = try next.openRoot() {
            let signer = try MeshCertificate(pem: next.state.signer.certificates[0])
            let isRootEarly: Bool = Self.isEarly(root.certificate, now, byDays: 30)
            if next.state.given == MeshAuthorityState.Given(),
                isRootEarly || Self.part(of: root.certificate, now) >= 0.9
            {
                try next.rotate(
                    to: GivenAuthority(kind: .nothing(nil), mark: next.state.given), withoutCrossSigning: false,
                    now: now)
                // This clock may be the wrong one. The old root must then outlast its correction.
                if isRootEarly { next.state.roots[1].keptUntil = nil }
                changes.append(
                    "a new root was created, because the old one \(isRootEarly ? "is not valid yet" : "expires soon")")
            } else if Self.isEarly(signer, now, byDays: 365) && root.certificate.notBefore <= now
                || Self.part(of: signer, now) >= 0.5 && signer.notAfter < root.certificate.notAfter
            {
                let renewed = try root.intermediate(
                    trustDomain: next.state.trustDomain, life: next.state.settings.intermediateLife, now: now)
                next.state.signer = try Self.seal(renewed, between: [], next.sealer)
                changes.append("the intermediate certificate was renewed")
            }
        }
        if !changes.isEmpty {
            next.state.noteIndex(index)
            self = next
        }
        return changes
    }

    /// True if the certificate is not valid yet. If more than so many days are missing, this clock was more likely reset.
    private static func isEarly(_ certificate: MeshCertificate, _ now: UnixSeconds, byDays days: Int64) -> Bool {
        now < certificate.notBefore && certificate.notBefore < now.adding(seconds: days * UnixSeconds.day)
    }

    /// The elapsed share of the life of a certificate that was made here: 0 at its issue, 1 at its end, and more afterwards.
    private static func part(of certificate: MeshCertificate, _ now: UnixSeconds) -> Double {
        let issued = certificate.notBefore.rawValue + MeshAuthoritySettings.backdating
        return Double(now.rawValue - issued) / Double(max(1, certificate.notAfter.rawValue - issued))
    }

    /// When the signing certificate expires. After that, no leaves can be signed unless it is renewed.
    public var signerExpiry: UnixSeconds? { try? MeshCertificate(pem: self.state.signer.certificates[0]).notAfter }
    public var rootExpiry: UnixSeconds? { try? MeshCertificate(pem: self.state.roots[0].certificate).notAfter }
}

extension MeshAuthorityState {
    /// Sets the create index of roots that were new at the previous change.
    mutating func noteIndex(_ index: UInt64) {
        for position in self.roots.indices where self.roots[position].createIndex == 0 {
            self.roots[position].createIndex = index
        }
    }

    /// There is no root before the oldest one, so it needs no cross certificate.
    fileprivate mutating func endPath() { self.roots[self.roots.count - 1].crossCertificate = "" }
}
