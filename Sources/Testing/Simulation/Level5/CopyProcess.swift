import ClusterAPI
import Protocol
import Registry
import Replication
import Units

/// The product's two sides of the copy in one server process, and its end of the line.
/// Unchecked: all worlds of a run use only one thread.
final class CopyProcess: PrimaryLink, @unchecked Sendable {
    typealias Reply = Result<[UInt8], ClusterError>

    let follower: CopyFollower
    private let service: CopyService
    private let server: SimulatedServer
    private unowned let home: Datacenter
    private var task: Task<Void, Never>?
    private var calls: [Int: CheckedContinuation<Reply, Never>] = [:]
    private var lastCall: Int = 0
    /// The primary's server that is asked, until a call fails.
    private var target: Int
    let usesStandIn: Bool = false

    init(_ server: SimulatedServer, in home: Datacenter) {
        (self.server, self.home, self.target) = (server, home, server.number)
        self.service = CopyService(server, hasAccessControl: true, surroundings: server.surroundings)
        self.follower = CopyFollower(
            server, hasAccessControl: true, surroundings: server.surroundings, logger: server.logger)
        self.task = Task(executorPreference: server.time.tasks) {
            await self.follower.run(over: self, leads: { server.isLeader }, keepState: { "backup" })
        }
    }

    /// Open calls end with the timers of the process.
    func end() {
        self.task?.cancel()
        self.task = nil
    }

    /// The steps of `serai datacenter accept`.
    func accept() {
        Task(executorPreference: self.server.time.tasks) {
            guard let preview = try? await self.follower.preview(of: Datacenter.primaryName, over: self),
                let point = CopyPoint(preview.point), (try? await self.follower.isKnown(point, over: self)) == true,
                let commands = try? CopyPosition(primary: preview.primary, .replacing, point: point).commands()
            else { return }
            _ = try? await self.server.propose(
                DocumentStore.sharing(commands), identity: "operator", timeout: .seconds(2))
        }
    }

    func askPrimary(_ service: PrimaryService, _ body: [UInt8], timeout: Nanoseconds) async throws(ClusterError)
        -> [UInt8]
    {
        if self.server.isOver || Task.isCancelled { throw .shuttingDown }
        self.lastCall += 1
        let call: Int = self.lastCall
        let timer: Int = self.server.time.later(timeout) { self.finish(call, .failure(.unreachableDatacenter)) }
        let reply: Reply = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                self.calls[call] = continuation
                self.home.all.send(body, from: self.home, to: self.target) { self.finish(call, $0) }
            }
        } onCancel: {
            self.server.time.soon { self.finish(call, .failure(.shuttingDown)) }
        }
        self.server.time.cancel(timer)
        if case .failure = reply { self.target += 1 }
        return try reply.get()
    }

    private func finish(_ call: Int, _ reply: Reply) { self.calls.removeValue(forKey: call)?.resume(returning: reply) }

    func answer(_ body: [UInt8], from name: String, _ respond: @escaping @Sendable (Reply) -> Void) {
        Task(executorPreference: self.server.time.tasks) {
            let page: [UInt8]? = try? await self.service.answer(body, from: name)
            if let page, !self.server.isOver {
                respond(.success(page))
            } else {
                respond(.failure(.unreachableDatacenter))
            }
        }
    }
}
