import Cryptography
import KubeController
import TestSupport
import Testing
import Units

@Suite struct WebhookCertificateTests {
    private let fresh = WebhookCertificates(host: "serai-controller.serai.svc", lifetime: 60)

    /// The replicas restart, the Secret is damaged, and the API server's copy of the bundle is a second old.
    @Test func aReadyReplicaStaysReadyAndTrusted() throws {
        var random = SeededGenerator(seed: Mutations.seed)
        var replicas: [WebhookCertificates] = [self.fresh, self.fresh]
        var ages: [Int] = [0, 0]
        var secret = Secret("")
        var bundle: String = ""
        var served: Set<String> = []
        for second: Int in 0..<900 {
            let now = Int64(1_800_000_000 + second)
            let cached: String = bundle
            if second % 101 == 100 { secret = Secret("damaged") }
            for index: Int in 0..<2 {
                ages[index] += 1
                if random.chance(1) { (replicas[index], ages[index]) = (self.fresh, 0) }
                if random.chance(30) || (second + index) % 3 == 0 {
                    secret = try replicas[index].renewed(secret, now: now)
                    replicas[index].note(secret: secret, now: now)
                    bundle = replicas[index].repaired(bundle, now: now)
                    replicas[index].note(bundles: [bundle], now: now)
                }
            }
            for (replica, age) in zip(replicas, ages) {
                guard replica.isReady(now: now), let certificate: Certificate = replica.served(now: now)?.certificate
                else {
                    #expect(age < 10, "second \(second)")
                    continue
                }
                let isTrusted: Bool = cached.contains(certificate.pem) && bundle.contains(certificate.pem)
                #expect(isTrusted, "second \(second)")
                #expect(certificate.notAfter > now)
                served.insert(certificate.pem)
            }
            #expect(bundle.utf8.count < 5000)
        }
        #expect(served.count > 20 && served.count < 45)
    }

    @Test func aReplicaIsReadyOnlyWhileTheBundleHasItsCertificate() throws {
        let now: Int64 = 1_800_000_000
        var replica: WebhookCertificates = self.fresh
        let secret: Secret = try replica.renewed(Secret(""), now: now)
        replica.note(secret: secret, now: now)
        let bundle: String = replica.repaired("", now: now)
        replica.note(bundles: [bundle], now: now)
        #expect(!replica.isReady(now: now))
        #expect(replica.isReady(now: now + 2))
        #expect(replica.repaired("", now: now + 20) == bundle)
        replica.note(bundles: [""], now: now + 20)
        #expect(!replica.isReady(now: now + 20))
    }

    @Test func aDamagedSecretIsNoticedAndReplaced() throws {
        let now: Int64 = 1_800_000_000
        let whole: Secret = try self.fresh.renewed(Secret(""), now: now)
        #expect(!WebhookCertificates.isDamaged(Secret("")))
        #expect(!WebhookCertificates.isDamaged(whole))
        let stray: String = PEM(label: "CERTIFICATE", bytes: [1, 2, 3]).text
        for text: String in ["damaged", String(whole.exposed.dropLast(60)), whole.exposed + stray] {
            let next: Secret = try self.fresh.renewed(Secret(text), now: now)
            #expect(WebhookCertificates.isDamaged(Secret(text)))
            #expect(!WebhookCertificates.isDamaged(next))
        }
    }
}
