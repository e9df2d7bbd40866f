import AccessPolicy
import ClusterAPI
import Fairness
import Testing
import Units

private final class FailingCallers: CallerDirectory {
    let slots = AccessTokenSlots()
    let uses: AccessUses? = nil
    let isEnabled = true
    let failure: CallerFailure

    init(_ failure: CallerFailure) { self.failure = failure }

    func known(_ token: String) -> Caller? { nil }
    func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller { throw self.failure }
    func nextChange(after version: UInt64, timeout: Nanoseconds) async -> UInt64 { version }
}

struct NameTests {
    @Test func onlyARefusedTokenIsCalledUnknown() async {
        let token = Account.Credential.token(Secret("t"))
        #expect(await token.names(by: FailingCallers(.refused(.notBootstrapped))).label == "unknown token")
        #expect(await token.names(by: FailingCallers(.unreachable(.noServers))).label == "token lookup failed")
    }
}
