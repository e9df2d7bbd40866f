import JSON
import Testing
import Units
import VaultCA

struct RefusedLoginTests {
    private let wrong: [String: JSONValue] = ["role_id": .string("role"), "secret_id": .string("wrong")]

    @Test func vaultNeverCountsMoreThanThreeRefusals() {
        var (refused, sent): (RefusedLogin?, [UInt64]) = (nil, [])
        for second in UInt64(0)..<2_500 {
            let now = Instant.start + .seconds(second)
            do { try refused?.demandTurn(for: self.wrong, at: now) } catch { continue }
            refused = RefusedLogin(self.wrong, "no", after: refused, at: now)
            sent.append(second)
        }
        #expect(sent == [0, 5, 65, 1_025, 1_985])
    }

    @Test(arguments: [1, 30, 100] as [UInt64], [2, 3, 900] as [UInt64])
    func wrongSecretsDontLockTheRole(changeEvery period: UInt64, count: UInt64) {
        var (refused, sent): (RefusedLogin?, Int) = (nil, 0)
        for second in UInt64(0)..<900 {
            let now = Instant.start + .seconds(second)
            var login = self.wrong
            login["secret_id"] = .string("wrong \(second / period % count)")
            do { try refused?.demandTurn(for: login, at: now) } catch { continue }
            (refused, sent) = (RefusedLogin(login, "no", after: refused, at: now), sent + 1)
        }
        #expect((3...4).contains(sent))
    }

    @Test func anotherSecretIsSentAtOnce() throws {
        let refused = RefusedLogin(self.wrong, "no", after: nil, at: .start)
        try refused.demandTurn(for: ["role_id": .string("role"), "secret_id": .string("right")], at: .start)
        #expect(throws: (any Error).self) { try refused.demandTurn(for: self.wrong, at: .start) }
    }
}
