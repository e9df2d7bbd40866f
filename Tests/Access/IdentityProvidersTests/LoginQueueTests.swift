import AccessPolicy
import Certificates
import IdentityProviders
import Logging
import Synchronization
import Testing
import Threads

@Suite("Logins that wait for their turn", .timeLimit(.minutes(1))) struct LoginQueueTests {
    /// Logins of one method. Each runs until the test ends it.
    private final class Crowd: Sendable {
        let queue: LoginQueue
        let begun = Mutex<[Int]>([])
        let mayEnd = Atomic(false)
        let ending = Atomic(-1)

        init(running: Int, waiting: Int, timeLimit: Duration = .seconds(3600)) {
            var limits = LoginQueue.Limits()
            (limits.running, limits.waiting, limits.timeLimit) = (running, waiting, timeLimit)
            self.queue = LoginQueue(limits, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        }

        /// False if it is refused. An odd one is refused by its provider.
        func login(_ number: Int) async -> Bool {
            do throws(IdentityError) {
                try await self.queue.run(for: "pods") { () async throws(IdentityError) in
                    self.begun.withLock { $0.append(number) }
                    while !self.mayEnd.load(ordering: .relaxed), self.ending.load(ordering: .relaxed) != number {
                        try? await Task.sleep(for: .milliseconds(2))
                    }
                    if number % 2 == 1 { throw .refusedByProvider("odd") }
                }
                return true
            } catch { return error != .busy }
        }

        /// Returns when the login runs or waits.
        func add(_ number: Int) async throws -> Task<Bool, Never> {
            let before = await self.count()
            let task = Task { await self.login(number) }
            while await self.count() == before { try await Task.sleep(for: .milliseconds(1)) }
            return task
        }

        private func count() async -> Int { await self.queue.waiting(for: "pods") + self.begun.withLock(\.count) }
    }

    @Test func loginsWaitInOrderUpToTheBound() async throws {
        let crowd = Crowd(running: 1, waiting: 4)
        var logins: [Task<Bool, Never>] = []
        for number in 0..<5 { logins.append(try await crowd.add(number)) }
        #expect(await !crowd.login(5))
        #expect(try await crowd.queue.run(for: "people") { "another method" } == "another method")
        // Whoever goes away makes room.
        let gone = logins.remove(at: 2)
        gone.cancel()
        #expect(await !gone.value)
        logins.append(try await crowd.add(6))
        #expect(crowd.begun.withLock { $0 } == [0])
        crowd.mayEnd.store(true, ordering: .relaxed)
        for login in logins { #expect(await login.value) }
        #expect(await crowd.login(7))
        #expect(crowd.begun.withLock { $0 } == [0, 1, 3, 4, 6, 7])
    }

    @Test(arguments: [AuthMethodSettings.Kind.kubernetes, .jwt])
    func oneLoginTooManyIsRefusedByName(_ kind: AuthMethodSettings.Kind) async throws {
        let mayAnswer = Crowd(running: 0, waiting: 0)
        var surroundings = IdentityVerifier.Surroundings { _ async throws(IdentityError) in
            while !mayAnswer.mayEnd.load(ordering: .relaxed) { try? await Task.sleep(for: .milliseconds(2)) }
            throw .provider("late")
        }
        // One login runs with Kubernetes. With a JWT, all wait for the same keys.
        (surroundings.limits.running, surroundings.limits.waiting) = (1, kind == .jwt ? 3 : 2)
        surroundings.limits.timeLimit = .seconds(3600)
        let verifier = IdentityVerifier(sealer: Sealer(.generate()), surroundings)
        var settings = AuthMethodSettings()
        (settings.kind, settings.keysURL, settings.host) = (kind, "https://id.test", "id.test")
        let refusals = await withTaskGroup(of: String.self) { [settings] group in
            // {"alg":"RS256"} and {}
            for _ in 0..<4 { group.addTask { await verifier.refusal("eyJhbGciOiJSUzI1NiJ9.e30.", settings) } }
            let first = await group.next()
            mayAnswer.mayEnd.store(true, ordering: .relaxed)
            return await group.reduce(into: [first]) { $0.append($1) }
        }
        let late = "the identity provider can't be used: late"
        #expect(refusals == ["too many logins are waiting for identity providers; try again later", late, late, late])
    }

    @Test func anotherCallerPassesAFullQueue() async throws {
        let crowd = Crowd(running: 2, waiting: 8)
        var logins: [Task<Bool, Never>] = []
        for number in 0..<10 { logins.append(try await crowd.add(number)) }
        #expect(await !crowd.login(10))
        logins.append(try await Owner.$current.withValue(Owner(address: "other")) { try await crowd.add(11) })
        crowd.ending.store(0, ordering: .relaxed)
        while crowd.begun.withLock(\.count) < 3 { try await Task.sleep(for: .milliseconds(1)) }
        #expect(crowd.begun.withLock { $0 } == [0, 1, 11])
        crowd.mayEnd.store(true, ordering: .relaxed)
        for login in logins { #expect(await login.value) }
    }

    @Test func anotherCallerWaitsForTheKeysBesideAGreedyOne() async throws {
        let mayAnswer = Crowd(running: 0, waiting: 0)
        var surroundings = IdentityVerifier.Surroundings { _ async throws(IdentityError) in
            while !mayAnswer.mayEnd.load(ordering: .relaxed) { try? await Task.sleep(for: .milliseconds(2)) }
            throw .provider("late")
        }
        surroundings.limits.waiting = 4
        let verifier = IdentityVerifier(sealer: Sealer(.generate()), surroundings)
        var settings = AuthMethodSettings()
        (settings.kind, settings.keysURL) = (.jwt, "https://id.test")
        let refusals = await withTaskGroup(of: String.self) { [settings] group in
            // Each caller sends one login more than its share. Its refusal shows that the others wait.
            for (address, share) in [("greedy", 4), ("other", 2)] {
                for _ in 0...share {
                    group.addTask {
                        await Owner.$current.withValue(Owner(address: address)) {
                            await verifier.refusal("eyJhbGciOiJSUzI1NiJ9.e30.", settings)
                        }
                    }
                }
                _ = await group.next()
            }
            mayAnswer.mayEnd.store(true, ordering: .relaxed)
            return await group.reduce(into: [String]()) { $0.append($1) }
        }
        #expect(refusals == Array(repeating: "the identity provider can't be used: late", count: 6))
    }

    @Test func aWaitHasAnEnd() async throws {
        let crowd = Crowd(running: 2, waiting: 4, timeLimit: .milliseconds(1))
        let running = [try await crowd.add(0), try await crowd.add(1)]
        #expect(await !crowd.login(2))
        #expect(await crowd.queue.waiting(for: "pods") == 0)
        crowd.mayEnd.store(true, ordering: .relaxed)
        for login in running { #expect(await login.value) }
        #expect(await crowd.login(3))
    }
}
