import Cryptography

/// The CA of a mesh that another control plane has run so far.
public struct FormerAuthority: Sendable {
    public var trustDomain: String = ""
    public var settings: MeshAuthoritySettings = .init()
    /// The active root. The key is "" if it is unknown.
    public var material: MeshAuthorityMaterial = .init()
    /// True if an operator has given the root. Then it is never replaced automatically.
    public var isGiven: Bool = false
    /// The active root's key in a certificate of the root before it, in PEM; "" for none.
    public var crossCertificate: String = ""
    /// The older roots in PEM, newest first, each with the time at which another one replaced it.
    public var olderRoots: [(certificate: String, replaced: UnixSeconds)] = []

    public init() {}
}

extension MeshAuthority {
    /// Goes on signing under the former root, so that running proxies and new ones accept each other.
    /// - Throws: `invalidSetting` if this CA can't sign with the key.
    public static func continuing(
        _ former: FormerAuthority, sealer: Sealer, now: UnixSeconds
    ) throws(CertificatesError) -> MeshAuthorityState {
        let given: GivenAuthority = try GivenAuthority(former.material, trustDomain: former.trustDomain, now: now)
        var state: MeshAuthorityState = try MeshAuthority(given, former.settings, former.trustDomain, sealer, now).state
        if !former.isGiven { state.given = MeshAuthorityState.Given() }
        state.trust(former.olderRoots, now: now)
        if state.roots.count > 1, let cross = try? MeshCertificate(pem: former.crossCertificate), now < cross.notAfter,
            (try? MeshCertificate(pem: state.roots[0].certificate))?.certificate.publicKey
                == cross.certificate.publicKey
        {
            state.roots[0].crossCertificate = cross.pem
        }
        return state
    }

    /// Makes a new root in the former trust domain. The former roots stay trusted while their leaves are valid.
    public static func succeeding(
        _ former: FormerAuthority, sealer: Sealer, now: UnixSeconds
    ) throws(CertificatesError) -> MeshAuthorityState {
        let given: GivenAuthority = .init(kind: .nothing(nil), mark: MeshAuthorityState.Given())
        var state: MeshAuthorityState = try MeshAuthority(given, former.settings, former.trustDomain, sealer, now).state
        state.trust([(former.material.rootCertificate, now)] + former.olderRoots, now: now)
        return state
    }

    /// True if this CA can sign, and `continuing` would give it the same root and settings.
    public func continues(_ former: FormerAuthority) -> Bool {
        self.state.trustDomain == former.trustDomain && self.state.settings == former.settings
            && self.activeRoot == (try? MeshCertificate(pem: former.material.rootCertificate))?.pem
            && (try? self.issuer()) != nil
    }
}

extension MeshAuthorityState {
    fileprivate mutating func trust(_ older: [(certificate: String, replaced: UnixSeconds)], now: UnixSeconds) {
        for (text, replaced) in older where self.roots.count < MeshAuthority.mostRoots {
            let end: UnixSeconds = min(replaced, now).adding(seconds: 2 * self.settings.leafLife)
            guard now < end, let root = try? MeshCertificate(pem: text) else { continue }
            self.roots.append(
                Root(
                    certificate: root.pem, sealedKey: nil, keptUntil: end.rawValue, longestLeaf: self.settings.leafLife)
            )
        }
    }
}
