import Glibc
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Sockets
import Units

/// Resolves host names, without a cache. The system's function blocks while name servers do not answer, so it runs on
/// separate threads. Simultaneous lookups of the same name share one call.
public final class NameLookups: Sendable {
    public typealias Answer = Result<[SocketAddress], NameLookupError>
    /// Blocks. The port in the results is ignored.
    public typealias Function = @Sendable (_ host: String) -> Answer

    public static let shared = NameLookups(NameLookups.ask)

    /// For names that another cluster has chosen. Their name servers must not hold up the connections of this one.
    public static let foreign: NameLookups = .init(NameLookups.ask)

    private static let threadsMax = 8
    /// The largest number of callers that may wait for one name.
    private static let waitersMax = 1024

    private let function: Function
    private let waiters = NIOLockedValueBox<[String: [@Sendable (Answer) -> Void]]>([:])
    private let threads = NIOThreadPool(numberOfThreads: NameLookups.threadsMax)

    public init(_ function: @escaping Function) {
        self.function = function
        self.threads.start()
    }

    deinit { self.threads.shutdownGracefully { _ in } }

    /// Calls `completion` exactly once, on any thread, after any length of time. `completion` must return quickly.
    func lookUp(_ host: String, completion: @escaping @Sendable (Answer) -> Void) {
        let (isFirst, isTaken) = self.waiters.withLockedValue { waiters in
            let count = waiters[host]?.count ?? 0
            guard count < Self.waitersMax else { return (false, false) }
            waiters[host, default: []].append(completion)
            return (count == 0, true)
        }
        if !isTaken {
            return completion(
                .failure(NameLookupError(host: host, reason: "too many requests already wait for this address")))
        }
        guard isFirst else { return }
        self.threads.submit { _ in
            let answer = self.function(host)
            let waiting = self.waiters.withLockedValue { $0.removeValue(forKey: host) } ?? []
            for completion in waiting { completion(answer) }
        }
    }

    /// Resolves a `host:port` to a list of `address:port`, in the system's order. An IP address gives itself. One name
    /// may stand for many servers.
    public func places(of text: String, within time: Nanoseconds) async throws(TransportError) -> [String] {
        let address = try PeerAddress(text)
        if address.socketAddress != nil { return [address.description] }
        switch await self.answer(address.host, within: time) {
        case .success(let found):
            var places: [String] = []
            for one in found {
                guard let host = one.ipAddress else { continue }
                let place = PeerAddress(host: host, port: address.port).description
                if !places.contains(place) { places.append(place) }
            }
            return places
        case .failure(let error): throw .unknownHost(address.host, reason: error.reason)
        case nil: throw .unknownHost(address.host, reason: "no name server responded in time")
        }
    }

    /// Nil when there is no answer in time or the task was cancelled.
    private func answer(_ host: String, within time: Nanoseconds) async -> Answer? {
        let waiting = Waiting()
        let deadline = MultiThreadedEventLoopGroup.singleton.next().scheduleTask(in: time.timeAmount) {
            waiting.finish(nil)
        }
        defer { deadline.cancel() }
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                waiting.begin(continuation)
                self.lookUp(host) { waiting.finish($0) }
            }
        } onCancel: {
            waiting.finish(nil)
        }
    }

    /// Keeps the first result, even if it arrives before anybody waits for it.
    private final class Waiting: Sendable {
        private enum State: Sendable {
            case idle
            case waiting(CheckedContinuation<Answer?, Never>)
            case done
        }

        private let state = NIOLockedValueBox(State.idle)

        func begin(_ continuation: CheckedContinuation<Answer?, Never>) {
            let isLate = self.state.withLockedValue { state in
                if case .done = state { return true }
                state = .waiting(continuation)
                return false
            }
            if isLate { continuation.resume(returning: nil) }
        }

        func finish(_ answer: Answer?) {
            let before = self.state.withLockedValue { state in
                defer { state = .done }
                return state
            }
            if case .waiting(let continuation) = before { continuation.resume(returning: answer) }
        }
    }

    // MARK: - The system's resolver

    private static let ask: Function = { host in
        do throws(UnresolvedHost) {
            return .success(try SocketAddress.all(of: host))
        } catch {
            return .failure(NameLookupError(host: host, reason: error.reason))
        }
    }
}

/// Resolves the name for one connection. NIO asks separately for IPv6 and IPv4 addresses, but the system returns both
/// in one answer.
final class ConnectionResolver: Resolver, Sendable {
    private let lookups: NameLookups
    private let v4: EventLoopPromise<[SocketAddress]>
    private let v6: EventLoopPromise<[SocketAddress]>

    /// Each instance must be used. Its promises are completed only after the first query.
    init(_ lookups: NameLookups, on loop: any EventLoop) {
        self.lookups = lookups
        self.v4 = loop.makePromise()
        self.v6 = loop.makePromise()
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        let (v4, v6) = (self.v4, self.v6)
        self.lookups.lookUp(host) { answer in
            switch answer {
            case .success(var found):
                for position in found.indices { found[position].port = port }
                v6.succeed(found.filter { $0.protocol == .inet6 })
                v4.succeed(found.filter { $0.protocol == .inet })
            case .failure(let error):
                v6.fail(error)
                v4.fail(error)
            }
        }
        return v6.futureResult
    }

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { self.v4.futureResult }

    func cancelQueries() {}
}

extension ClientBootstrap {
    /// Connects to an IP address, or to the first address of a name that answers.
    func connect(to address: PeerAddress, on loop: any EventLoop) -> EventLoopFuture<any Channel> {
        if let socket = address.socketAddress { return self.connect(to: socket) }
        return self.resolver(ConnectionResolver(.shared, on: loop)).connect(host: address.host, port: address.port)
    }
}
