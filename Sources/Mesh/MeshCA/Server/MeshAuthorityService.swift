import Certificates
import ClusterAPI
import Logging
import Protocol
import Registry
import Synchronization
import Threads
import Units

/// The mesh's CA on each server. Every server has the cluster's key, so it can read the CA from the replicated state and sign
/// certificates without asking the leader. Only the leader creates the first CA and does the regular maintenance.
public final class MeshAuthorityService: Sendable {
    private struct Open {
        /// The source of the following fields. Its index is not enough for a comparison, because a restored backup may
        /// contain another document with the same index.
        var document: Document?
        var issuer: MeshIssuer?
        var roots: MeshRoots?
        var settings = MeshAuthoritySettings()
    }

    public let cluster: any ServerAPI
    public let clusterID: String
    public let sealer: Sealer
    /// The settings for the first CA.
    public let settings: MeshAuthoritySettings
    private let material: MeshAuthorityMaterial
    /// True if the first CA has its root in Vault. `VaultAuthority` creates it then.
    private let awaitsVault: Bool
    /// `auto_encrypt.allow_tls`: agents may have certificates for their listeners.
    let signsListeners: Bool
    public let datacenters: (any DatacenterAPI)?
    public let leads: @Sendable () -> Bool
    public let clock: @Sendable () -> UnixSeconds
    public let surroundings: ClusterSurroundings
    public let logger: Logger
    private let open = Mutex(Open())
    private let allowance = Mutex(SigningAllowance())
    private let issued = Mutex(IssuedLeaves())

    /// - Parameters:
    ///   - clusterID: the first part of a new CA's trust domain.
    ///   - leads: returns whether this server is the leader now.
    public init(
        cluster: any ServerAPI, clusterID: String, sealer: Sealer,
        settings: MeshAuthoritySettings = MeshAuthoritySettings(),
        material: MeshAuthorityMaterial = MeshAuthorityMaterial(), awaitsVault: Bool = false,
        signsListeners: Bool = false, datacenters: (any DatacenterAPI)? = nil,
        leads: @escaping @Sendable () -> Bool,
        clock: @escaping @Sendable () -> UnixSeconds = { .now() }, surroundings: ClusterSurroundings = .process,
        logger: Logger
    ) {
        self.cluster = cluster
        self.clusterID = clusterID
        self.sealer = sealer
        self.settings = settings
        self.material = material
        self.awaitsVault = awaitsVault
        self.signsListeners = signsListeners
        self.datacenters = datacenters
        self.leads = leads
        self.clock = clock
        self.surroundings = surroundings
        self.logger = logger
    }

    // MARK: - Reading

    /// The roots in a state. Nil before there is a CA.
    public func roots(in registry: Registry) throws(ClusterError) -> Answer<MeshRoots?> {
        let found = registry.document(MeshAuthorityState.kind, MeshAuthorityState.name)
        guard let document = found.value else { return Answer(value: nil, index: found.index, watch: found.watch) }
        return Answer(value: try self.opened(document).roots, index: found.index, watch: found.watch)
    }

    /// The CA in a state, with its document. Nil before there is one.
    public func state(in registry: Registry) throws(ClusterError) -> (MeshAuthorityState, Document)? {
        guard let document = registry.document(MeshAuthorityState.kind, MeshAuthorityState.name).value else {
            return nil
        }
        do throws(CertificatesError) {
            return (try MeshAuthorityState(json: document.body), document)
        } catch {
            throw .refused(.failed, "\(error)")
        }
    }

    /// Decrypts the CA only once for each change of the document.
    private func opened(_ document: Document) throws(ClusterError) -> Open {
        if let open = self.open.withLock({ $0.document == document ? $0 : nil }) { return open }
        var open = Open(document: document)
        do throws(CertificatesError) {
            let state = try MeshAuthorityState(json: document.body)
            open.settings = state.settings
            open.roots = try state.roots(at: document.modifyIndex)
            open.issuer = try MeshAuthority(state, sealer: self.sealer).issuer()
        } catch {
            throw .refused(.failed, "the mesh's CA can't be used: \(error)")
        }
        self.open.withLock { $0 = open }
        return open
    }

    /// The CA in a state, and the modify index of its document. Nil before there is one.
    public func authority(in registry: Registry) throws(ClusterError) -> (authority: MeshAuthority, index: UInt64)? {
        try self.state(in: registry).map { (MeshAuthority($0.0, sealer: self.sealer), $0.1.modifyIndex) }
    }

    /// The CA according to this server's state.
    public var current: MeshAuthority? {
        self.cluster.currentView.flatMap { try? self.authority(in: $0.registry) }?.authority
    }

    /// The expiry dates of the active root and of the certificate that signs leaves, according to this server's state.
    public var expiry: (root: UnixSeconds, signer: UnixSeconds)? {
        guard let authority = self.current, let root = authority.rootExpiry, let signer = authority.signerExpiry else {
            return nil
        }
        return (root, signer)
    }

    /// When this CA can sign no more, unless it is renewed. The leader does that long before, if it has the key.
    public var endWithoutOperator: UnixSeconds? { self.current.flatMap { $0.vaultIssuer?.end ?? $0.signerExpiry } }

    /// True if an operator has chosen this CA, or it has probably signed leaves. Leaves are not stored. So this misses
    /// those of unregistered services, unless this process has signed them.
    public func isInUse(_ registry: Registry) -> Bool {
        Self.isInUse(registry) || self.issued.withLock { !$0.isEmpty }
    }

    /// The same, by the replicated state alone.
    public static func isInUse(_ registry: Registry) -> Bool {
        guard let document = registry.document(MeshAuthorityState.kind, MeshAuthorityState.name).value else {
            return false
        }
        if (try? MeshAuthorityState(json: document.body))?.isChosen != false { return true }
        return !registry.meshServices().value.isEmpty
            || !registry.services(where: { $0.service.kind.hasSuffix("-gateway") }).value.isEmpty
    }

    // MARK: - Signing

    /// Signs a certificate request. The caller must have checked that the requester is entitled to it. This needs no leader.
    ///
    /// - Parameter hosts: the service's names for clients outside the mesh, in addition to its own name.
    /// - Throws: `.overloaded` when the owner has used up its share of the signatures per second; `.refused` with 400
    ///   when the request is invalid.
    public func sign(
        csrDER: [UInt8], uri: (_ trustDomain: String) -> String, service: String, hosts: [String] = [],
        listener: ServedNames? = nil, for owner: Owner
    ) async throws(ClusterError) -> (leaf: MeshSignedLeaf, uri: String) {
        guard let registry = self.cluster.currentView?.registry else { throw .noLeader }
        var document = registry.document(MeshAuthorityState.kind, MeshAuthorityState.name).value
        if document == nil { document = try await self.found() }
        guard let document else { throw .noLeader }
        let open = try self.opened(document)
        guard let issuer = open.issuer else { throw .noLeader }
        let now = self.surroundings.now()
        guard self.allowance.withLock({ $0.spend(open.settings.requestsPerSecond, for: owner, at: now) }) else {
            throw .overloaded(leaderOnly: false)
        }
        let uri = uri(issuer.trustDomain)
        do throws(CertificatesError) {
            let names = Self.dnsNames(service, issuer.trustDomain) + hosts
            let leaf = try issuer.sign(
                csrDER: csrDER, uri: uri, service: service, dnsNames: names, listener: listener, now: self.clock())
            return (leaf, uri)
        } catch .signingRefused(let reason) {
            throw .refused(.invalid, "certificate request refused: \(reason)")
        } catch {
            throw .refused(.failed, "\(error)")
        }
    }

    /// Remembers a signed leaf, for those who want to see when certificates end.
    public func note(_ leaf: MeshSignedLeaf, of service: String, onNode node: String) {
        let leaf = IssuedLeaves.Leaf(
            node: node, notBefore: leaf.notBefore, notAfter: leaf.notAfter, rootID: leaf.rootID)
        self.issued.withLock { $0.note(leaf, of: service) }
    }

    /// The newest leaf of a service on each node, as far as this server has signed them since its start.
    public func issuedLeaves(of service: String) -> [IssuedLeaves.Leaf] {
        self.issued.withLock { $0.leaves(of: service) }
    }

    /// See `IssuedLeaves.services(under:)`.
    public func services(signedUnder rootID: String) -> [String: [String]] {
        self.issued.withLock { $0.services(under: rootID) }
    }

    /// Empty if the service's name can't be part of a host name (RFC 1123 §2.1).
    private static func dnsNames(_ service: String, _ trustDomain: String) -> [String] {
        let isLabel =
            (1...63).contains(service.utf8.count) && !service.hasPrefix("-") && !service.hasSuffix("-")
            && service.utf8.allSatisfy { byte in
                byte == 0x2D || (0x30...0x39).contains(byte) || (0x61...0x7A).contains(byte | 0x20)
            }
        return isLabel ? ["\(service).svc.default.\(trustDomain)"] : []
    }

    // MARK: - Changing

    /// Creates the first CA unless another server was faster. Returns the existing document.
    @discardableResult
    public func found() async throws(ClusterError) -> Document {
        if self.awaitsVault || self.isSecondary { return try await self.foundByLeader() }
        if self.isMissing { try await self.cluster.compareClocks().demandOwn() }
        return try await self.change { authority, _ throws(CertificatesError) in
            authority == nil ? try self.make() : nil
        }
    }

    /// Waits briefly, unless the leader has a problem with Vault.
    private func foundByLeader() async throws(ClusterError) -> Document {
        var reason = "the leader is asking \(self.isSecondary ? "the primary datacenter" : "Vault")"
        for _ in 0..<25 {
            let registry = try await self.cluster.view(.default, timeout: .seconds(10)).registry
            if let stored = try self.state(in: registry) { return stored.1 }
            if let trouble = VaultTrouble(in: registry) {
                reason = trouble.isSealed ? "Vault is sealed" : "Vault fails. Run serai connect status for the reason"
                break
            }
            do { try await self.surroundings.pause(.milliseconds(200)) } catch { throw .shuttingDown }
        }
        throw .refused(.failed, "the mesh has no CA yet: \(reason)")
    }

    /// The leader creates the CA in the first seconds of a cluster. This creates it immediately if a request comes earlier.
    public func foundIfMissing() async throws(ClusterError) {
        if self.isMissing { try await self.found() }
    }

    private var isMissing: Bool {
        self.cluster.currentView?.registry.document(MeshAuthorityState.kind, MeshAuthorityState.name).value == nil
    }

    private func make() throws(CertificatesError) -> MeshAuthority {
        try MeshAuthority(
            clusterID: self.clusterID, settings: self.settings, material: self.material, sealer: self.sealer,
            now: self.clock())
    }

    /// Applies new settings of the built-in CA, and creates another root if the keys or certificates have changed.
    /// - Parameter written: the API's `Config`; nil to store none.
    public func configure(
        _ settings: MeshAuthoritySettings, _ material: MeshAuthorityMaterial, written: [UInt8]?,
        withoutCrossSigning: Bool
    ) async throws(ClusterError) {
        try await self.cluster.compareClocks().demandAgreement()
        if !self.awaitsVault { try await self.found() }
        let now = self.clock()
        var isRotated: Bool = false
        try await self.change { authority, index throws(CertificatesError) in
            var next: MeshAuthority
            if let authority {
                next = authority
            } else {
                next = try MeshAuthority(
                    clusterID: self.clusterID, settings: settings, material: material, sealer: self.sealer, now: now)
            }
            isRotated = try next.configure(
                settings, material, withoutCrossSigning: withoutCrossSigning, at: index, now: now)
            if let written { try next.keep(config: written, at: index) }
            return next
        }
        if isRotated { self.logger.notice("the mesh has a new root certificate") }
    }

    /// Stores a change that was made from an earlier state, because it needed Vault.
    /// - Parameter index: the modify index of that state; 0 if there was no CA.
    /// - Returns: false if the CA has changed since. Nothing is stored then.
    public func replace(by next: MeshAuthority, ifModifiedAt index: UInt64) async throws(ClusterError) -> Bool {
        let document = try await self.change { stored, storedIndex in storedIndex == index ? next : stored ?? next }
        return (try? MeshAuthorityState(json: document.body)) == next.state
    }

    /// Raises the feature level first if a new root's key needs that.
    /// - Parameter asSecondary: the role that the change is for. It fails in the other one.
    /// - Parameter body: returns nil to change nothing. It may run several times.
    /// - Returns: the document after the change.
    @discardableResult
    func change(
        asSecondary: Bool = false,
        _ body: (MeshAuthority?, _ index: UInt64) throws(CertificatesError) -> MeshAuthority?
    ) async throws(ClusterError) -> Document {
        let documents = DocumentStore(self.cluster, now: self.surroundings.now)
        var unchanged: Document?
        let outcome = try await documents.change(MeshAuthorityState.kind, MeshAuthorityState.name) {
            _, registry throws(ClusterError) in
            guard asSecondary == (registry.primaryDatacenter != nil) else {
                throw .refused(.unavailable, "the primary datacenter has changed: try again")
            }
            let stored = try self.state(in: registry)
            let changed: MeshAuthority?
            do throws(CertificatesError) {
                changed = try body(
                    stored.map { MeshAuthority($0.0, sealer: self.sealer) }, stored?.1.modifyIndex ?? 0)
            } catch {
                throw ClusterError(changingAuthority: error)
            }
            guard let changed, changed.state != stored?.0 else {
                unchanged = stored?.1
                return .keep
            }
            return .put(
                Document(kind: MeshAuthorityState.kind, name: MeshAuthorityState.name, body: changed.state.json))
        }
        if let unchanged { return unchanged }
        if case .refused(let failure) = outcome { throw .refused(.failed, failure.text) }
        // This read makes sure that later reads at this server see the change, even without asking the leader.
        guard outcome == .done,
            let document = try await documents.read(MeshAuthorityState.kind, MeshAuthorityState.name)
        else {
            throw .refused(.failed, "the mesh's CA was changed by other requests at the same time: try again")
        }
        return document
    }

    /// The id of the active root according to this server's state. Nil when there is no usable CA.
    public var activeRoot: String? {
        guard let registry = self.cluster.currentView?.registry else { return nil }
        return (try? self.roots(in: registry))?.value?.activeID
    }

    /// Call this after a backup was restored, because it contains its own CA. If no server here can sign with that CA,
    /// a new one is created immediately.
    /// - Returns: the id of the active root if it has changed. Nil if it is the same, or if there is no mesh.
    public func adoptRestoredState(after before: String?) async throws(ClusterError) -> String? {
        let registry = try await self.cluster.view(.default, timeout: .seconds(10)).registry
        guard registry.hasDocuments, registry.primaryDatacenter == nil else { return nil }
        try await self.maintain()
        _ = try await self.cluster.view(.default, timeout: .seconds(10))
        let now = self.activeRoot
        return now == before ? nil : now
    }

    // MARK: - The leader's maintenance

    /// Runs until cancelled.
    public func run() async {
        var lastWarning: Instant?
        var lastFailure: ClusterError?
        var nextTidying: Instant = .start
        var hasCompared: Bool = false
        while !Task.isCancelled {
            let registry = self.cluster.currentView?.registry
            let isThere = registry?.document(MeshAuthorityState.kind, MeshAuthorityState.name).value != nil
            let pause = isThere || !self.leads() ? Nanoseconds.seconds(5) : .milliseconds(200)
            do { try await self.surroundings.pause(pause) } catch { return }
            if nextTidying <= self.surroundings.now() {
                nextTidying = self.surroundings.now() + .seconds(50)
                self.issued.withLock { $0.forgetEnded(at: self.clock()) }
            }
            if !hasCompared, let registry, let (state, _) = try? self.state(in: registry) {
                hasCompared = true
                self.warn(ofSettingsUnlike: state.settings)
            }
            guard self.leads(), let registry, registry.hasDocuments else { continue }
            do throws(ClusterError) {
                try await self.maintain()
                lastFailure = nil
            } catch {
                if error != exchange(&lastFailure, with: error) {
                    self.logger.warning("the mesh's CA could not be checked", metadata: ["reason": "\(error)"])
                }
            }
            self.warn(&lastWarning)
        }
    }

    /// The server's own settings count only for the first CA. A default value is taken for one that is not set.
    private func warn(ofSettingsUnlike stored: MeshAuthoritySettings) {
        let lives: [(key: String, path: KeyPath<MeshAuthoritySettings, Int64>)] = [
            ("leaf_cert_ttl", \.leafLife), ("intermediate_cert_ttl", \.intermediateLife), ("root_cert_ttl", \.rootLife),
        ]
        for (key, path) in lives {
            let own: Int64 = self.settings[keyPath: path]
            if own == stored[keyPath: path] || own == MeshAuthoritySettings()[keyPath: path] { continue }
            self.logger.warning(
                "a key of connect.ca_config has no effect, because the CA exists: use serai connect ca set-config",
                metadata: ["key": "\(key)", "seconds": "\(own)", "current": "\(stored[keyPath: path])"])
        }
    }

    /// Does the maintenance once: creates the first CA, removes old roots, and renews the certificate that signs leaves.
    public func maintain() async throws(ClusterError) {
        if self.isSecondary || self.awaitsVault && self.isMissing { return }
        if let current, current.state.isDelegated, (try? current.issuer()) != nil {
            // A secondary that was rebuilt from its backup is not promoted.
            let restored: Document? = self.cluster.currentView?.registry.document(
                Registry.linksKind, Registry.restoredLinks
            ).value
            if restored != nil || self.datacenters?.copyStatus != nil { return }
        }
        let isLinked: Bool = self.cluster.currentView?.registry.hasLinksDocument == true
        let members: [String] = isLinked ? self.datacenters?.statuses.dropFirst().map(\.name) ?? [] : []
        let now = self.clock()
        if var trial = self.current, (try? trial.maintain(at: 0, now: now, members: members))?.isEmpty == true {
            return
        }
        try await self.cluster.compareClocks().demandOwn()
        // The clock may have been set right during the comparison.
        if (self.clock().rawValue - now.rawValue).magnitude > 60 { return }
        try await self.change { authority, index throws(CertificatesError) in
            guard var authority else { return try self.make() }
            do throws(CertificatesError) {
                let changes = try authority.maintain(at: index, now: now, members: members)
                for change in changes { self.logger.notice("mesh CA: \(change)") }
                return changes.isEmpty ? nil : authority
            } catch .sealBroken {
                // The state contains another cluster's CA from a restored backup, and no server here has its key.
                self.logger.warning("the stored CA of the mesh belongs to another cluster: creating a new one")
                if authority.state.isInVault, !self.awaitsVault {
                    self.logger.warning("its root was in Vault: set that again with serai connect ca set-config")
                }
                return try self.make()
            }
        }
    }

    /// Intermediate certificates that the CA created itself are renewed long before this.
    private static let warningTime = 30 * UnixSeconds.day

    /// Warns when an operator's own certificate expires soon, because only the operator can renew it.
    private func warn(_ last: inout Instant?) {
        let now = self.surroundings.now()
        if let last, now.since(last) < .seconds(86_400) { return }
        guard let authority = self.current, let expiry = self.endWithoutOperator else { return }
        let left = expiry.rawValue - self.clock().rawValue
        if left > Self.warningTime { return }
        last = now
        let state: String = left > 0 ? "expires soon" : "has expired"
        self.logger.warning(
            authority.state.isInVault
                ? "the CA in Vault \(state): give its mount a new one, or set another RootPKIPath"
                : "the certificate that signs the certificates of services \(state): set a new one with serai connect ca set-config",
            metadata: ["days": "\(left / UnixSeconds.day)", "until": "\(expiry)"])
    }
}

extension ClusterError {
    public init(changingAuthority error: CertificatesError) {
        if case .invalidSetting(let text) = error {
            self = .refused(.invalid, text)
        } else {
            self = .refused(.failed, "the mesh's CA can't be changed: \(error)")
        }
    }
}

/// Limits the number of signatures per second. After a pause, one owner may have that many at once.
public struct SigningAllowance: Sendable {
    private var quota = Quota.Rate()

    public init() {}

    /// - Parameter rate: the limit per second. 0 for no limit.
    public mutating func spend(_ rate: Double, for owner: Owner, at now: Instant) -> Bool {
        if rate <= 0 { return true }
        return self.quota.take(for: owner, perSecond: rate, burst: max(1, rate), at: now)
    }
}
