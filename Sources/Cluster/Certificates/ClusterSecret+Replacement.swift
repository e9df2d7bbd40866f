import Cryptography

// The state of a replacement is in the servers' files alone. So no backup and no log contains the new secret, and no restore
// brings the old one back. Servers exchange their files, and `merged` only ever moves forward.
extension ClusterSecret {
    /// Nil while no replacement is under way.
    public var step: KeyStep? { self.history.replacement?.step }

    /// The number of the secret that is in use when the present replacement has ended.
    public var finalNumber: UInt32 { self.step == nil || self.step == .switching ? self.number : self.number + 1 }

    /// True once a secret has been replaced, so that the state or a backup may have values under an older one.
    public var hasOlderKeys: Bool { self.number > 1 }

    /// The second secret of a replacement, without a history.
    var other: ClusterSecret? {
        guard let replacement = self.history.replacement, replacement.step != .switching || self.number > 1,
            var other = try? ClusterSecret(
                clusterID: self.clusterID, createdAt: replacement.createdAt, secret: replacement.secret.bytes)
        else { return nil }
        other.number = replacement.step == .switching ? self.number - 1 : self.number + 1
        return other
    }

    /// The first step, with a new secret. During a replacement this returns the value itself.
    public func replacing(onlyPreparing: Bool = false, now: UnixSeconds = .now()) -> ClusterSecret {
        guard self.step == nil else { return self }
        var next = self
        next.history.replacement = KeyHistory.Replacement(
            step: onlyPreparing ? .prepared : .sharing,
            createdAt: UnixSeconds(min(max(0, now.rawValue), Self.createdAtMax)),
            secret: SecretBytes(randomBytes(Self.secretLength)))
        return next
    }

    /// The next step. After the last one, only the sealing key of the old secret remains.
    public func advanced() throws(CertificatesError) -> ClusterSecret {
        guard let step = self.step, let other = self.other else { return self }
        var next = self
        switch step {
        case .prepared: next.history.replacement?.step = .sharing
        case .sharing: next.history.replacement?.step = .issuing
        case .issuing:
            next = other
            next.history = self.history
            next.history.crossCertificates = try CertificateAuthority.crossCertificates(of: other, after: self)
            next.history.replacement = KeyHistory.Replacement(
                step: .switching, createdAt: self.createdAt, secret: SecretBytes(self.secret))
        case .switching:
            next.history.replacement = nil
            next.keep([other.asFormerKey])
        }
        return next
    }

    /// Returns whichever of the two secrets is further on, with the sealing keys of both. The order of the two does not
    /// matter. A secret of another cluster changes nothing.
    ///
    /// Two leaders may each have begun a replacement. The later secret wins then. The other one can't have reached all
    /// servers, so nobody has used it.
    public func merged(with offered: ClusterSecret) -> ClusterSecret {
        guard offered.clusterID == self.clusterID else { return self }
        let isBehind = self.progress.lexicographicallyPrecedes(offered.progress)
        var (winner, loser) = isBehind ? (offered, self) : (self, offered)
        winner.keep(loser.history.formerKeys + [loser.asFormerKey] + (loser.other.map { [$0.asFormerKey] } ?? []))
        // A join token has no cross certificates, and each signature of the same one differs.
        let (own, others) = (winner.history.crossCertificates, loser.history.crossCertificates)
        let isBetter =
            own.count == others.count
            ? own.joined().lexicographicallyPrecedes(others.joined()) : own.count < others.count
        if isBetter, winner.sealingKey == loser.sealingKey { winner.history.crossCertificates = others }
        return winner
    }

    /// Orders all states of a cluster's key.
    private var progress: [UInt8] {
        let last = self.finalNumber == self.number ? self : self.other ?? self
        return bigEndianBytes(Int64(last.number)) + [self.step?.rawValue ?? .max]
            + bigEndianBytes(last.createdAt.rawValue) + SHA256.hash(last.secret).bytes
    }

    private var asFormerKey: KeyHistory.FormerKey {
        KeyHistory.FormerKey(number: self.number, sealingKey: self.sealingKey)
    }

    private mutating func keep(_ keys: [KeyHistory.FormerKey]) {
        let used = [self.sealingKey] + (self.other.map { [$0.sealingKey] } ?? [])
        var kept: [KeyHistory.FormerKey] = []
        for key in self.history.formerKeys + keys where !used.contains(key.sealingKey) && !kept.contains(key) {
            kept.append(key)
        }
        kept.sort {
            $0.number != $1.number
                ? $0.number > $1.number : $0.sealingKey.bytes.lexicographicallyPrecedes($1.sealingKey.bytes)
        }
        self.history.formerKeys = Array(kept.prefix(KeyHistory.formerKeysMax))
    }
}
