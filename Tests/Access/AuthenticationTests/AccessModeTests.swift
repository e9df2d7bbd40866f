import AccessPolicy
import Authentication
import ClusterAPI
import FakeServer
import FoundationEssentials
import Protocol
import Synchronization
import Testing
import Units

@Suite("A client agent follows the access control of its servers", .timeLimit(.minutes(1)))
struct AccessModeTests {
    /// A server that answers a question about changes only if it has another mode than the agent believes.
    private final class Link: FakeForwarder {
        /// Nil while no server can be reached.
        let mode: Mutex<AccessMode?>

        init(_ mode: AccessMode?) { self.mode = Mutex(mode) }

        func forward(_ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds) async throws(ClusterError)
            -> PeerHTTPResponse
        {
            while let mode = self.mode.withLock({ $0 }), request.target.hasSuffix("&mode=\(mode)") {
                do { try await Task.sleep(for: .milliseconds(2)) } catch { throw .shuttingDown }
            }
            guard let mode = self.mode.withLock({ $0 }) else { throw .noServers }
            var answer = PeerHTTPResponse()
            if request.target.hasPrefix("/v1/internal/acl/index") {
                answer.status = 200
                answer.headers = [PeerHeader("X-Consul-Index", "7"), PeerHeader(AccessMode.header, mode.rawValue)]
            } else if mode == .off || !request.target.hasPrefix("/v1/internal/acl/caller") {
                answer.status = 401
            } else {
                answer.status = 200
                let rights = AccessRights([], defaultPolicy: mode == .deny ? .deny : .allow)
                answer.body = .init(Caller(.anonymous, rights: rights).wire)
            }
            return answer
        }

        func forward(
            dns packet: [UInt8], overTCP: Bool, client: [UInt8], token: String, settings: [UInt8]
        ) async throws(ClusterError) -> [UInt8] { [] }
    }

    private let changes = AsyncStream.makeStream(of: AccessMode.self)

    /// An agent whose configuration says nothing about access control.
    private func callers(_ link: Link, stored: AccessMode? = nil) -> AgentCallers {
        let servers = ServersAccessMode(
            own: .off, stored: stored, hasServer: { link.mode.withLock { $0 != nil } },
            changed: { [changes = self.changes.continuation] in changes.yield($0) })
        return AgentCallers(
            forwarder: link, node: "n", settings: AccessSettings(), slots: AccessTokenSlots(), servers: servers,
            clock: { 0 })
    }

    @Test("It takes each change of the servers' mode without a restart")
    func follows() async throws {
        let link = Link(.off)
        let callers = self.callers(link)
        let task = Task { await callers.follow() }
        defer { task.cancel() }
        var changes = self.changes.stream.makeAsyncIterator()
        for mode in [AccessMode.off, .allow, .deny, .off] {
            link.mode.withLock { $0 = mode }
            #expect(await changes.next() == mode)
            #expect(callers.modeOfServers == mode && callers.isEnabled == (mode != .off))
            // The rights from before are forgotten right after the mode is stored.
            while true {
                let caller = try await callers.find("")
                if caller.isUnlimited == (mode == .off), caller.permits(.read(.key, "a")) == (mode != .deny) { break }
                try await Task.sleep(for: .milliseconds(2))
            }
        }
    }

    @Test("A new mode is stored even if the wait for it is cancelled meanwhile")
    func storesDespiteCancellation() async {
        let (began, ended) = (AsyncStream.makeStream(of: Void.self), AsyncStream.makeStream(of: Bool.self))
        let isCancelled = Atomic(false)
        let servers = ServersAccessMode(own: .off, stored: .off, hasServer: { true }) { _ in
            began.continuation.yield()
            while !isCancelled.load(ordering: .acquiring) { await Task.yield() }
            ended.continuation.yield(Task.isCancelled)
        }
        let callers = AgentCallers(
            forwarder: Link(.deny), node: "n", settings: AccessSettings(), slots: AccessTokenSlots(), servers: servers,
            clock: { 0 })
        let task = Task { await callers.follow() }
        for await _ in began.stream { break }
        task.cancel()
        isCancelled.store(true, ordering: .releasing)
        #expect(await ended.stream.first { _ in true } == false)
    }

    @Test("A wait at an open agent goes on without servers, and ends when they have access control")
    func waits() async {
        let link = Link(nil)
        let callers = self.callers(link)
        let watch = CallerWatches(callers).watch("", of: .everybody)
        #expect(await watch.run { 1 } == 1)
        link.mode.withLock { $0 = .deny }
        let task = Task { await callers.follow() }
        defer { task.cancel() }
        #expect(await watch.run { (try? await Task.sleep(for: .seconds(600))) != nil } == nil)
    }

    @Test("Without servers, it is open only if they were", arguments: [nil, AccessMode.off, .allow, .deny])
    func withoutServers(stored: AccessMode?) async {
        let callers = self.callers(Link(nil), stored: stored)
        #expect((try? await callers.find(""))?.isUnlimited == (stored == .off ? true : nil))
        #expect(callers.awaitsFirstServer == (stored == nil))
        #expect(callers.isEnabled == (stored == .allow || stored == .deny))
    }

    @Test("Once it has a server, what it has stored opens nothing", arguments: [nil, AccessMode.off])
    func asksFirst(stored: AccessMode?) async throws {
        let callers = self.callers(Link(.deny), stored: stored)
        #expect(callers.known("") == nil && !callers.awaitsFirstServer)
        #expect(try await !callers.find("").permits(.read(.key, "a")))
    }
}
