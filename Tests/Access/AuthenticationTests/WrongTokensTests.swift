import Authentication
import ClusterAPI
import Testing
import Units

@Suite("Counting wrong tokens")
struct WrongTokensTests {
    private static let start = Instant.start + .seconds(1000)
    private static let most = Int(WrongTokens.most)

    /// How many of 1,000 wrong tokens that arrive at the same time are answered normally.
    private func answered(_ tokens: inout WrongTokens, _ sender: TokenSender, at now: Instant = Self.start) -> Int {
        (0..<1000).count { _ in !tokens.note(sender, at: now) }
    }

    @Test("An address has its number of wrong tokens at once, then one each second, and all of them after a quiet time")
    func rate() {
        var tokens = WrongTokens()
        let client = TokenSender(address: "10.0.0.1")
        #expect(self.answered(&tokens, client) == Self.most)
        for second in 1...5 as ClosedRange<UInt64> {
            #expect(self.answered(&tokens, client, at: Self.start + .seconds(second)) == 1)
        }
        #expect(self.answered(&tokens, client, at: Self.start + .seconds(5 + WrongTokens.most)) == Self.most)
    }

    @Test("Addresses, and the clients of different agents, count apart; an IPv6 network counts as one")
    func senders() {
        var tokens = WrongTokens()
        let apart = [
            TokenSender(address: "10.0.0.1"), TokenSender(address: "10.0.0.2"),
            TokenSender(address: "10.0.0.1", agent: "a1"), TokenSender(address: "10.0.0.1", agent: "a2"),
            TokenSender(address: "2001:db8:1:2::1"), TokenSender(address: "2001:db8:1:3::1"),
        ]
        for sender in apart { #expect(self.answered(&tokens, sender) == Self.most, "\(sender)") }
        #expect(self.answered(&tokens, TokenSender(address: "2001:db8:1:2:3:4:5:6")) == 0)
        #expect(self.answered(&tokens, TokenSender(address: "::ffff:10.0.0.1")) == 0)
        #expect(self.answered(&tokens, .unknown) == 1000)
    }

    @Test("A full table forgets those who have been quiet, not those who go on")
    func size() {
        var tokens = WrongTokens(limit: 8)
        let client = TokenSender(address: "10.0.0.1")
        #expect(self.answered(&tokens, client) == Self.most)
        for number in 0..<200 {
            let isOther = tokens.note(TokenSender(address: "10.1.0.\(number)"), at: Self.start)
            let isClient = tokens.note(client, at: Self.start)
            #expect(!isOther && isClient)
        }
        for number in 0..<20 { _ = tokens.note(TokenSender(address: "10.2.0.\(number)"), at: Self.start) }
        #expect(self.answered(&tokens, client) == Self.most)
    }
}
