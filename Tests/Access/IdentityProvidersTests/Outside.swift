import AccessPolicy
import Certificates
import Foundation
import IdentityProviders
import Synchronization

/// The world around a verifier: a clock that the test sets, and servers whose pages it writes.
final class Outside: Sendable {
    static let start = 1_700_000_000.0

    struct State {
        var seconds = 0.0
        var isGone = false
        var pages: [String: @Sendable (ProviderRequest) -> ProviderReply] = [:]
        var requests: [ProviderRequest] = []
    }

    let state = Mutex(State())

    /// Time passes for both clocks.
    func pass(_ seconds: Double) { self.state.withLock { $0.seconds += seconds } }

    func setGone(_ isGone: Bool) { self.state.withLock { $0.isGone = isGone } }

    func serve(_ url: String, _ text: String, status: Int = 200) {
        self.serve(url) { _ in ProviderReply(status: status, body: Array(text.utf8)) }
    }

    func serve(_ url: String, _ page: @escaping @Sendable (ProviderRequest) -> ProviderReply) {
        self.state.withLock { $0.pages[url] = page }
    }

    var requests: [ProviderRequest] { self.state.withLock { $0.requests } }

    func verifier(sealer: Sealer = Sealer(.generate())) -> IdentityVerifier {
        var surroundings = IdentityVerifier.Surroundings { request async throws(IdentityError) in
            // Others get the chance to begin the same request.
            await Task.yield()
            let answer = self.state.withLock { state in
                state.requests.append(request)
                return state.isGone ? nil : state.pages[request.url]
            }
            guard let answer else { throw .provider("connection refused") }
            return answer(request)
        }
        surroundings.time = { Self.start + self.state.withLock { $0.seconds } }
        surroundings.clock = { .seconds(self.state.withLock { $0.seconds }) }
        return IdentityVerifier(sealer: sealer, surroundings)
    }
}

/// The text of the refusal; "" when the login is accepted.
func refusal(_ body: () async throws(LoginFailure) -> ProvenIdentity) async -> String {
    do {
        _ = try await body()
        return ""
    } catch {
        return error.text
    }
}

extension IdentityVerifier {
    func refusal(_ credential: String, _ settings: AuthMethodSettings) async -> String {
        await IdentityProvidersTests.refusal { () async throws(LoginFailure) in
            try await self.identity(of: credential, by: settings, method: "test")
        }
    }
}
