import MeshPolicy
import Testing

struct IdentityTests {
    @Test func anIdentityIsItsURI() throws {
        let identity = ServiceIdentity(trustDomain: "1-2.consul", datacenter: "dc1", service: "Web")
        #expect(identity.uri == "spiffe://1-2.consul/ns/default/dc/dc1/svc/web")
        #expect(ServiceIdentity(uri: identity.uri) == identity)
    }

    @Test(arguments: [
        ("my web", ["my%20web", "my web"]), ("wü", ["w%C3%BC"]), ("vaul%74", ["vaul%2574"]), ("a/b?", ["a%2Fb%3F"]),
        ("a:b@c+d", ["a:b@c+d"]),
    ])
    func aNameIsEncodedAndTheOldSpellingStillCounts(name: String, spellings: [String]) {
        let identity = ServiceIdentity(trustDomain: "a", datacenter: "d", service: name)
        #expect(identity.uris == spellings.map { "spiffe://a/ns/default/dc/d/svc/" + $0 })
        #expect(identity.uris.allSatisfy { ServiceIdentity(uri: $0) == identity })
        #expect(ServiceIdentity(uri: "spiffe://a/ns/default/dc/d/svc/vaul%74") == nil)
    }

    @Test(
        arguments: [
            "", "spiffe://", "https://a/ns/default/dc/dc1/svc/web", "spiffe://a/ns/default/dc/dc1/svc/",
            "spiffe://a/ns/other/dc/dc1/svc/web", "spiffe://a/ns/default/dc/dc1/svc/web/",
            "spiffe:///ns/default/dc/d/svc/w",
            "spiffe://a/ns/default/dc/dc1/svc/web/x", "spiffe://a/ap/p/ns/default/dc/dc1/svc/web",
            "spiffe://a/agent/client/dc/dc1/id/n", "spiffe://a/ns/default/dc/dc1/svc/Web",
            "SPIFFE://a/ns/default/dc/d/svc/w",
        ])
    func whatIsNoServicesIdentityIsNone(uri: String) {
        #expect(ServiceIdentity(uri: uri) == nil)
    }
}
