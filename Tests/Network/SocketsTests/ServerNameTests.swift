import Sockets
import Testing

@Suite struct ServerNameTests {
    @Test(arguments: [
        ("web.internal", "web.internal"), ("Web.Internal", "wEB.iNTERNAL"), ("web.internal.", "web.internal"),
        ("web.internal", "web.internal."), ("web.internal", "*.internal"), ("localhost", "localhost"),
    ])
    func aCertificateIsForTheNamesItHolds(_ name: String, _ certified: String) {
        #expect(ServerName(name).isMatched(by: certified))
    }

    @Test(arguments: [
        ("web.internal", "other.internal"), ("web.internal", "internal"), ("a.web.internal", "*.internal"),
        ("internal", "*.internal"), (".internal", "*.internal"), ("web.internal", "w*.internal"), ("web", "*"),
        ("web.internal", "web.*"), ("web.internal", ""), ("", "*"),
    ])
    func aCertificateIsForNoOtherName(_ name: String, _ certified: String) {
        #expect(!ServerName(name).isMatched(by: certified))
    }
}
