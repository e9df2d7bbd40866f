import Cryptography
import Units

/// A self-signed certificate with its key. The API server trusts it by itself, so no key outlives its certificate.
public struct WebhookCertificate: Sendable {
    /// An API server with a slow clock accepts a new certificate.
    private static let backdating: Int64 = 3600

    public let certificate: Certificate
    let key: PrivateKey

    static func issue(for host: String, lifetime: Int64, now: Int64) throws -> WebhookCertificate {
        let key: PrivateKey = .generate()
        let identifier: [UInt8] = key.publicKey.identifier
        let name = DistinguishedName([.commonName("Serai webhook \(Base64URL.encode(Array(identifier.prefix(6))))")])
        let names: CertificateExtension = try .names([.dns(host)])
        let certificate = try Certificate(
            subject: name, publicKey: key.publicKey, notBefore: now - Self.backdating, notAfter: now + lifetime,
            extensions: [.leaf, .extendedUsage([.serverAuthentication]), .subjectKey(identifier), names],
            issuer: name, issuerKey: key)
        return WebhookCertificate(certificate: certificate, key: key)
    }

    /// Reads pairs of certificate and key, and skips damaged ones.
    static func all(in text: String) -> [WebhookCertificate] {
        let blocks: [PEM] = (try? PEM.all(in: text)) ?? []
        var all: [WebhookCertificate] = []
        for (first, second) in zip(blocks, blocks.dropFirst()) where first.label == Certificate.pemLabel {
            guard let certificate = try? Certificate(der: first.bytes), let key = try? PrivateKey(second),
                certificate.publicKey == key.publicKey
            else { continue }
            all.append(WebhookCertificate(certificate: certificate, key: key))
        }
        return all
    }

    func isValid(at now: Int64) -> Bool { self.certificate.notBefore <= now && now < self.certificate.notAfter }

    /// A `lifetime` that is shorter than the certificate's own counts instead.
    func hasUsed(quarters: Int64, of lifetime: Int64, at now: Int64) -> Bool {
        let issued: Int64 = self.certificate.notBefore + Self.backdating
        return (now - issued) * 4 >= min(lifetime, self.certificate.notAfter - issued) * quarters
    }
}

/// Decides for one replica what the Secret and `caBundle` should hold, and what it serves. Times are Unix seconds.
///
/// A certificate gets a successor after half of its life, and is served for three quarters. So all API servers have a
/// quarter of the life to learn of the successor.
public struct WebhookCertificates: Sendable {
    /// An API server uses a new `caBundle` within this time.
    private static let settling: Int64 = 2
    /// All replicas have left a certificate this long after the Secret got others.
    private static let leaving: Int64 = 15

    private let host: String
    private let lifetime: Int64
    /// The oldest is first.
    private var stored: [WebhookCertificate] = []
    /// These have left the Secret, and serve until one of `stored` is trusted.
    private var former: [WebhookCertificate] = []
    /// By the certificate's PEM.
    private var bundledSince: [String: Int64] = [:]

    public init(host: String, lifetime: Int64) {
        self.host = host
        self.lifetime = lifetime
    }

    /// False for an empty Secret, and for one that has only certificates with their keys.
    public static func isDamaged(_ secret: Secret) -> Bool {
        if secret.exposed.isEmpty { return false }
        let blocks: [PEM] = (try? PEM.all(in: secret.exposed)) ?? []
        return blocks.isEmpty || blocks.count != 2 * WebhookCertificate.all(in: secret.exposed).count
    }

    /// The next text of the Secret. It is the same one unless it is damaged, or a certificate is due.
    public func renewed(_ secret: Secret, now: Int64) throws -> Secret {
        var all: [WebhookCertificate] = self.usable(in: secret, now: now)
        let isDue: Bool = all.last?.hasUsed(quarters: 2, of: self.lifetime, at: now) ?? true
        guard isDue || Self.isDamaged(secret) else { return secret }
        all.append(try WebhookCertificate.issue(for: self.host, lifetime: self.lifetime, now: now))
        let pairs: [String] = all.suffix(3).map { "\($0.certificate.pem)\n\($0.key.pem)\n" }
        return Secret(pairs.joined())
    }

    public mutating func note(secret: Secret, now: Int64) {
        let stored: [WebhookCertificate] = self.usable(in: secret, now: now)
        let certificates: [Certificate] = stored.map(\.certificate)
        let known: [WebhookCertificate] = self.former + self.stored
        self.former = known.filter { !certificates.contains($0.certificate) && self.isTrusted($0, now: now) }
        self.stored = stored
    }

    /// The next `caBundle`. Read the present one before the Secret, or this drops another replica's new certificate.
    public func repaired(_ bundle: String, now: Int64) -> String {
        let present: [String] = Self.certificates(in: bundle)
        var wanted: [String] = self.stored.map(\.certificate.pem)
        if wanted.contains(where: { !self.isBundled($0, for: Self.leaving, now: now) }) {
            if wanted.allSatisfy({ present.contains($0) }) { return bundle }
            let others: [String] = self.former.map(\.certificate.pem) + Array(present.prefix(8))
            for pem: String in others where !wanted.contains(pem) { wanted.append(pem) }
        }
        return wanted.joined(separator: "\n") + "\n"
    }

    /// Takes the `caBundle` of each webhook in the configuration.
    public mutating func note(bundles: [String], now: Int64) {
        let lists: [[String]] = bundles.map(Self.certificates(in:))
        var since: [String: Int64] = [:]
        for pem: String in lists.first ?? [] where lists.allSatisfy({ $0.contains(pem) }) {
            since[pem] = min(self.bundledSince[pem] ?? now, now)
        }
        self.bundledSince = since
    }

    /// Without a trusted certificate this is any one, so that the readiness probe gets its answer.
    public func served(now: Int64) -> WebhookCertificate? {
        let trusted: [WebhookCertificate] = self.stored.filter { self.isTrusted($0, now: now) }
        if let young = trusted.first(where: { !$0.hasUsed(quarters: 3, of: self.lifetime, at: now) }) { return young }
        let former: WebhookCertificate? = self.former.last { self.isTrusted($0, now: now) }
        return trusted.last ?? former ?? self.stored.last
    }

    public func isReady(now: Int64) -> Bool {
        guard let served: WebhookCertificate = self.served(now: now) else { return false }
        return self.isTrusted(served, now: now)
    }

    private func isTrusted(_ pair: WebhookCertificate, now: Int64) -> Bool {
        pair.isValid(at: now) && self.isBundled(pair.certificate.pem, for: Self.settling, now: now)
    }

    private func isBundled(_ pem: String, for seconds: Int64, now: Int64) -> Bool {
        now - self.bundledSince[pem, default: now] >= seconds
    }

    private func usable(in secret: Secret, now: Int64) -> [WebhookCertificate] {
        guard let names = try? CertificateExtension.names([.dns(self.host)]) else { return [] }
        return WebhookCertificate.all(in: secret.exposed).filter {
            $0.isValid(at: now) && $0.certificate.extensions.contains(names)
        }
    }

    static func certificates(in bundle: String) -> [String] {
        let blocks: [PEM] = (try? PEM.all(in: bundle)) ?? []
        return blocks.map(\.text)
    }
}
