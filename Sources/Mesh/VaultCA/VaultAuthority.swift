import Certificates
import ClusterAPI
import Cryptography
import JSON
import Logging
import MeshCA
import Synchronization
import Units

/// Makes the changes of the mesh's CA that need Vault. Vault has the root and signs the intermediate. The servers sign the
/// leaves from the stored state as with the built-in CA, so no request waits for Vault.
///
/// A change reads the CA, asks Vault, and stores the result only if nobody has changed the CA meanwhile.
public final class VaultAuthority: Sendable {
    /// Settings, and the API's `Config` that they come from.
    public struct Wish: Sendable {
        public var settings: VaultSettings
        public var written: JSONValue
        /// False only if a request has brought the secrets. Those of a server's files never leave over the API.
        var hidesSecrets: Bool

        public init(_ written: JSONValue, hidesSecrets: Bool = true) throws(JSONError) {
            self.hidesSecrets = hidesSecrets
            self.settings = try VaultSettings(written)
            self.written = written
        }
    }

    typealias Stored = (authority: MeshAuthority, index: UInt64)

    let service: MeshAuthorityService
    /// The settings from this server's configuration files.
    private let files: Mutex<Wish?>
    var own: Wish? { self.files.withLock { $0 } }
    /// The latest sessions, newest last.
    private let sessions = Mutex<[VaultSession]>([])

    public init(_ service: MeshAuthorityService, own: Wish?) {
        self.service = service
        self.files = Mutex(own)
    }

    /// Takes the token or the login of reloaded files. Those for another Vault wait for a restart, as its address does.
    public func reloadLogin(of new: Wish?) {
        guard let own = self.own, let new, new.settings.address == own.settings.address else { return }
        var fields = own.written.fields
        for name in ["Token", "AuthMethod"] { fields[name] = new.written.fields[name] }
        if let next = try? Wish(JSONValue(fields)) { self.files.withLock { $0 = next } }
    }

    // MARK: - Requests of operators

    /// Moves the root into Vault, to another mount, or changes other settings.
    public func configure(
        _ settings: MeshAuthoritySettings, _ wish: Wish, withoutCrossSigning: Bool
    ) async throws(ClusterError) {
        if let complaint = settings.complaint { throw .refused(.invalid, complaint) }
        // The operator may have mended the role in Vault.
        self.sessions.withLock { $0.removeAll { $0.hasRole(of: wish.settings) && $0.refused != nil } }
        try await self.repeating { stored throws(ClusterError) in
            let present = stored.flatMap { self.settings(of: $0.authority) }
            try self.checkFiles(of: wish.settings, besides: present)
            if let stored, present == wish.settings, !withoutCrossSigning,
                settings.intermediateLife == stored.authority.state.settings.intermediateLife
            {
                let now = self.service.clock()
                return try changing { () throws(CertificatesError) in
                    var next = stored.authority
                    _ = try next.configure(settings, nil, at: stored.index, now: now)
                    try next.keep(config: wish.written.encoded(), hidesSecrets: wish.hidesSecrets, at: stored.index)
                    return next
                }
            }
            return try await self.moved(stored, to: wish, settings, withoutCrossSigning: withoutCrossSigning)
        }
    }

    /// Moves the root from Vault to the built-in CA.
    public func leave(
        for settings: MeshAuthoritySettings, _ material: MeshAuthorityMaterial, written: JSONValue,
        withoutCrossSigning: Bool
    ) async throws(ClusterError) {
        try await self.repeating { stored throws(ClusterError) in
            guard let stored else { throw .noLeader }
            let now = self.service.clock()
            let isLinkedLater = withoutCrossSigning || stored.authority.state.isInVault
            let next = try changing { () throws(CertificatesError) in
                var next = stored.authority
                _ = try next.configure(
                    settings, material, withoutCrossSigning: isLinkedLater, at: stored.index, now: now)
                try next.keep(config: written.encoded(), at: stored.index)
                return next
            }
            return try await self.linked(next, to: stored.authority, also: nil, isOptional: withoutCrossSigning)
        }
    }

    private func repeating(_ change: (Stored?) async throws(ClusterError) -> MeshAuthority) async throws(ClusterError) {
        for _ in 0..<3 {
            let stored = try await self.stored()
            if try await self.store(change(stored), after: stored) { return }
        }
        throw .refused(.failed, "the mesh's CA was changed by other requests at the same time: try again")
    }

    /// The request also names the receiver of these files. Without this check, it could fetch any file of a server.
    private func checkFiles(of wanted: VaultSettings, besides present: VaultSettings?) throws(ClusterError) {
        let known: [VaultSettings] = [self.own?.settings, present].compactMap { $0 }
        let hasOwnPair: Bool =
            wanted.tls.keyFile.isEmpty
            || known.contains {
                ($0.address, $0.tls.certificateFile, $0.tls.keyFile) == (
                    wanted.address, wanted.tls.certificateFile, wanted.tls.keyFile
                )
            }
        guard hasOwnPair else {
            throw .refused(
                .invalid,
                "CertFile: a request can't choose files of the servers: "
                    + "name it and KeyFile with this Address in connect.ca_config")
        }
        // Each file must keep its part in the login. Vault repeats some parts in its errors.
        let files: [String: String] = wanted.login?.files ?? [:]
        let isKnown: Bool = files.allSatisfy { name, path in
            known.contains { $0.receiver == wanted.receiver && $0.login?.files[name] == path }
        }
        guard isKnown else {
            throw .refused(
                .invalid,
                "AuthMethod: a request can't choose files of the servers, or who gets them: name them with this "
                    + "Address, Namespace, MountPath and TLS in connect.ca_config, or send their content")
        }
    }

    // MARK: - Requests of secondary datacenters

    /// Answers a `MemberRequest`, wherever the root is.
    public func answer(_ body: [UInt8], from member: String) async throws(ClusterError) -> [UInt8] {
        try await self.service.answer(body, from: member, inVault: self.sign)
    }

    private func sign(_ wanted: MemberRequest, by authority: MeshAuthority) async throws(ClusterError) -> String {
        guard let settings = self.settings(of: authority), let issuer = authority.vaultIssuer else {
            throw .refused(.failed, "the primary can't read its settings for Vault")
        }
        let name: String = try changing { () throws(CertificatesError) in try wanted.name() }
        let pem: String = try await self.trying(self.ways(to: settings)) {
            (client: VaultClient, _: VaultSession) async throws(ClusterError) -> String in
            try await VaultMount(client: client, mount: settings.root).sign(
                wanted.request ?? "", name: name, signsOnlyLeaves: false, under: issuer,
                trustDomain: authority.state.trustDomain, life: authority.state.settings.intermediateLife,
                now: self.service.clock())
        }
        return pem + "\n" + issuer.path
    }

    // MARK: - The stored CA

    func stored() async throws(ClusterError) -> Stored? {
        try self.service.authority(in: await self.service.cluster.view(.default, timeout: .seconds(10)).registry)
    }

    /// Nil for the built-in CA, and for the CA of another cluster.
    func settings(of authority: MeshAuthority) -> VaultSettings? {
        guard authority.state.isInVault, let written = try? authority.writtenConfig() else { return nil }
        return try? VaultSettings(JSONValue.parse(written))
    }

    /// - Returns: false if the CA has changed since `before` was read.
    func store(_ next: MeshAuthority, after before: Stored?) async throws(ClusterError) -> Bool {
        guard try await self.service.replace(by: next, ifModifiedAt: before?.index ?? 0) else { return false }
        let (logger, old) = (self.service.logger, before?.authority)
        if let old, old.activeRoot != next.activeRoot { logger.notice("the mesh has a new root certificate") }
        if next.state.isInVault, let end = next.signerExpiry, next.state.vaultRenewal != old?.state.vaultRenewal {
            let renewal = next.plannedRenewal.map { Self.text($0) } ?? "none, because it ends with the CA in Vault"
            logger.notice(
                "mesh CA: Vault has signed a new intermediate certificate",
                metadata: ["until": "\(Self.text(end))", "renewal": "\(renewal)"])
        }
        return true
    }

    static func text(_ time: UnixSeconds) -> String { RFC3339.format(second: Int(time.rawValue)) }
    static func text(seconds: Int64) -> String { GoDuration.format(.seconds(UInt64(min(max(0, seconds), 1 << 33)))) }

    // MARK: - Sessions

    func connect(_ settings: VaultSettings) async throws(ClusterError) -> (client: VaultClient, session: VaultSession) {
        var session = self.sessions.withLock { $0.first { $0.settings == settings } } ?? VaultSession(settings)
        let wasEnding = session.isEnding
        if let last = self.sessions.withLock({ $0.last(where: { $0.hasRole(of: settings) }) }) {
            session.refused = last.refused
        }
        func keep(_ latest: VaultSession) {
            self.sessions.withLock { $0 = $0.filter { $0.settings != settings }.suffix(2) + [latest] }
        }
        let client: VaultClient
        do { client = try await session.connect() } catch {
            if session.refused != nil { keep(session) }
            throw error
        }
        keep(session)
        if session.isEnding, !wasEnding {
            self.service.logger.warning(
                "mesh CA: the token for Vault ends and can't be renewed: set a periodic token or an AuthMethod",
                metadata: ["left": "\(Self.text(seconds: session.lease ?? 0))"])
        }
        return (client, session)
    }

    /// The stored settings, then others for the same Vault. A Vault agent writes fresh tokens into the files of the servers,
    /// while the stored token ends.
    func ways(to stored: VaultSettings, also other: VaultSettings? = nil) -> [VaultSettings] {
        var found = [stored]
        for case let settings? in [other, self.own?.settings] {
            if settings.address == stored.address, !found.contains(settings) { found.append(settings) }
        }
        return found
    }

    /// Runs `body` with one way after the other until it succeeds.
    /// - Throws: the error of a way whose token Vault has accepted, if there is one. The stored token may have ended long ago.
    func trying<Value>(
        _ ways: [VaultSettings], _ body: (VaultClient, VaultSession) async throws(ClusterError) -> Value
    ) async throws(ClusterError) -> Value {
        var failure: ClusterError?
        for way in ways {
            var isConnected = false
            do throws(ClusterError) {
                let (client, session) = try await self.connect(way)
                isConnected = true
                return try await body(client, session)
            } catch {
                if isConnected || failure == nil { failure = error }
            }
        }
        throw failure ?? .noLeader
    }

    // MARK: - New intermediates and roots

    /// The CA under the root that `wish` names. Vault creates the root if it is missing.
    func moved(
        _ stored: Stored?, to wish: Wish, _ settings: MeshAuthoritySettings, withoutCrossSigning: Bool
    ) async throws(ClusterError) -> MeshAuthority {
        let mount = VaultMount(client: try await self.connect(wish.settings).client, mount: wish.settings.root)
        if try await mount.createIfMissing(trustDomain: self.trustDomain(stored), life: settings.rootLife) {
            self.service.logger.notice("mesh CA: Vault has created a root", metadata: ["vault": "\(wish.settings)"])
        }
        let issuer = try await mount.issuer(now: self.service.clock())
        var next = try await self.renewed(
            stored, under: issuer, of: mount, settings, also: wish.settings, withoutCrossSigning: withoutCrossSigning)
        try changing { () throws(CertificatesError) in
            try next.keep(config: wish.written.encoded(), hidesSecrets: wish.hidesSecrets, at: stored?.index ?? 0)
        }
        return next
    }

    private func trustDomain(_ stored: Stored?) -> String {
        stored?.authority.state.trustDomain ?? MeshAuthority.trustDomain(ofCluster: self.service.clusterID)
    }

    /// The CA with a new intermediate. Its root changes if `issuer` has another one.
    func renewed(
        _ stored: Stored?, under issuer: ExternalIssuer, of mount: VaultMount, _ settings: MeshAuthoritySettings,
        also other: VaultSettings? = nil, withoutCrossSigning: Bool = false
    ) async throws(ClusterError) -> MeshAuthority {
        let trustDomain = self.trustDomain(stored)
        let intermediate = try await mount.intermediate(
            under: issuer, trustDomain: trustDomain, life: settings.intermediateLife, clock: self.service.clock)
        let now = self.service.clock()
        var next = try changing { () throws(CertificatesError) in
            guard let stored else {
                return try MeshAuthority(
                    trustDomain: trustDomain, settings: settings, intermediate: intermediate,
                    sealer: self.service.sealer, now: now)
            }
            var next = stored.authority
            _ = try next.configure(
                settings, intermediate: intermediate,
                withoutCrossSigning: withoutCrossSigning || stored.authority.state.isInVault, at: stored.index, now: now
            )
            return next
        }
        if let reason = self.distrust(of: next, by: next.activeRoot) {
            throw .refused(
                .invalid, "RootPKIPath: services would not accept certificates under its CA: \(reason)")
        }
        if let stored {
            next = try await self.linked(next, to: stored.authority, also: other, isOptional: withoutCrossSigning)
        }
        if intermediate.life < settings.intermediateLife - min(3600, settings.intermediateLife / 10) {
            self.service.logger.warning(
                "mesh CA: the intermediate lives shorter than IntermediateCertTTL, because of the mount's max_lease_ttl or the end of its CA",
                metadata: ["life": "\(Self.text(seconds: intermediate.life))"])
        }
        return next
    }

    /// Adds the signature of the old root, if that is in Vault and services do not know the new root yet.
    private func linked(
        _ next: MeshAuthority, to old: MeshAuthority, also other: VaultSettings?, isOptional: Bool
    ) async throws(ClusterError) -> MeshAuthority {
        guard let previous = old.vaultIssuer, let stored = self.settings(of: old), !old.trusts(root: next.activeRoot),
            self.service.clock() < previous.end
        else { return next }
        var reason: String
        do throws(ClusterError) {
            let cross = try await self.trying(self.ways(to: stored, also: other)) {
                (client: VaultClient, _: VaultSession) async throws(ClusterError) -> String in
                try await VaultMount(client: client, mount: stored.root).crossSign(next.activeRoot, by: previous)
            }
            var linked = next
            try changing { () throws(CertificatesError) in try linked.link(by: cross, of: previous) }
            guard let distrust = self.distrust(of: linked, by: old.activeRoot) else { return linked }
            reason = "Its signature is of no use, perhaps because both have the same name: \(distrust)"
        } catch {
            reason = error.description
        }
        if isOptional { return next }
        throw .refused(.invalid, MeshAuthority.withoutCrossCertificate("\(reason). "))
    }

    /// Why a service that knows only this root would reject a new leaf, for example for a name constraint. Nil if it would not.
    private func distrust(of authority: MeshAuthority, by root: String) -> String? {
        do {
            let domain = authority.state.trustDomain
            let leaf = try authority.issuer().sign(
                csrDER: MeshKey().request(), uri: "spiffe://\(domain)/probe", service: "probe",
                dnsNames: ["probe.svc.default.\(domain)"], now: self.service.clock())
            try TrustAnchors(pem: root).check(server: PEM.all(in: leaf.certificateChain).map(\.bytes))
            return nil
        } catch {
            return (error as? TrustAnchors.Refusal)?.reason ?? "\(error)"
        }
    }
}
