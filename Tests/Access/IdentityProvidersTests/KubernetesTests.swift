import AccessPolicy
import Cryptography
import IdentityProviders
import Testing
import Units

@Suite("Service accounts of Kubernetes") struct KubernetesTests {
    private static let reviews = "https://kube.test:6443/apis/authentication.k8s.io/v1/tokenreviews"
    private static let account = "https://kube.test:6443/api/v1/namespaces/shop/serviceaccounts/web"

    private let outside = Outside()
    private let token: String
    private let settings: AuthMethodSettings

    init() throws {
        let signer = try Signer(.es256)
        defer { signer.remove() }
        self.token = try signer.token(#"{"sub":"system:serviceaccount:shop:web"}"#)
        var settings = AuthMethodSettings()
        settings.kind = .kubernetes
        settings.host = "https://kube.test:6443/"
        settings.reviewerToken = "reviewer"
        self.settings = settings
        self.review(#"{"authenticated":true,"user":{"username":"system:serviceaccount:shop:web","uid":"7"}}"#)
        self.outside.serve(Self.account, #"{"metadata":{"name":"web"}}"#)
    }

    private func review(_ status: String) {
        self.outside.serve(Self.reviews, #"{"kind":"TokenReview","status":\#(status)}"#, status: 201)
    }

    @Test func theAnnotationReplacesTheName() async throws {
        let verifier = self.outside.verifier()
        let plain = try await verifier.identity(of: self.token, by: self.settings, method: "test")
        #expect(plain == ProvenIdentity(values: ["namespace": "shop", "name": "web", "uid": "7"]))
        let annotations = #"{"consul.hashicorp.com/service-name":"front"}"#
        self.outside.serve(Self.account, #"{"metadata":{"name":"web","annotations":\#(annotations)}}"#)
        let named = try await verifier.identity(of: self.token, by: self.settings, method: "test")
        #expect(named == ProvenIdentity(values: ["namespace": "shop", "name": "front", "uid": "7"]))
        let first = try #require(self.outside.requests.first)
        #expect(first.method == "POST" && first.headers["Authorization"] == "Bearer reviewer")
        #expect(!first.followsRedirects)
        #expect(String(decoding: first.body, as: UTF8.self).contains(#""token":"\#(self.token)""#))
    }

    @Test func whomKubernetesDoesNotKnowIsRefused() async throws {
        let verifier = self.outside.verifier()
        for (status, expected) in [
            (#"{"error":"expired"}"#, "lookup failed: expired"),
            (#"{"authenticated":false}"#, "lookup failed: service account jwt not valid"),
            ("{}", "lookup failed: service account jwt not valid"),
            (
                #"{"authenticated":true,"user":{"username":"ada"}}"#,
                "lookup failed: username returned is not a service account"
            ),
            (
                #"{"authenticated":true,"user":{"username":"system:node:shop:web"}}"#,
                "lookup failed: username returned is not a service account"
            ),
        ] {
            self.review(status)
            #expect(await verifier.refusal(self.token, self.settings) == expected)
        }
        let count = self.outside.requests.count
        #expect(
            await verifier.refusal("no token", self.settings) == "error parsing token: it does not have three parts")
        #expect(self.outside.requests.count == count, "Kubernetes is not asked about it")
        self.outside.serve(Self.reviews, "{}", status: 403)
        let refusal = await verifier.refusal(self.token, self.settings)
        #expect(refusal.hasSuffix("tokenreviews with the status 403"))
    }
}
