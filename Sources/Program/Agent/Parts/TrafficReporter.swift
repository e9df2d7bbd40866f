import AgentConfig
import Certificates
import ClusterAPI
import Files
import FoundationEssentials
import LocalAgent
import Logging
import NIOPosix
import Units

/// Passes the calls that this node's proxies count to the servers. A server keeps those of its agents for a day, also in a
/// file.
final class TrafficReporter: NodePart {
    let tally = TrafficTally()
    /// Nil on a client agent.
    let store: TrafficStore?
    private let role: NodeRole
    private let path: String
    private let logger: Logger
    private let task: BackgroundTask = .init()

    private static let interval = Nanoseconds.seconds(10)

    /// Reads the file. This call blocks.
    init(_ node: NodeContext) {
        self.role = node.role
        self.path = "\(node.configuration.dataDirectory)/traffic.json"
        self.logger = node.logger
        guard case .server = node.role else {
            self.store = nil
            return
        }
        let store = TrafficStore()
        if let stored = try? OpenFile(reading: self.path).readToEnd(), !store.restore(stored) {
            node.logger.warning(
                "can't read the file with the calls between services", metadata: ["file": "\(self.path)"])
        }
        self.store = store
    }

    private static var now: UInt64 { SystemClock.wallTime() / 1_000_000_000 }

    func start() {
        self.task.start {
            var lastSave: Instant = SystemClock.now()
            while true {
                do { try await Task.sleep(nanoseconds: Self.interval.rawValue) } catch { return }
                await self.pass()
                guard let store = self.store else { continue }
                store.expire(at: Self.now)
                if SystemClock.now().since(lastSave) < store.savingPause { continue }
                lastSave = SystemClock.now()
                await self.save()
            }
        }
    }

    func metrics() -> [Metric] { self.tally.metrics }

    func stop(_ stage: StopStage) async {
        guard stage == .work else { return }
        await self.task.cancelAndWait()
        await self.pass()
        await self.save()
    }

    private func pass() async {
        let news = self.tally.takeNews()
        if news.isEmpty { return }
        switch self.role {
        case .server: self.store?.record(news, at: Self.now)
        case .agent(let link):
            if await !link.send(.traffic(TrafficReport(news).bytes)) { self.tally.putBack(news) }
        }
    }

    private func save() async {
        guard let store = self.store else { return }
        let path = self.path
        do {
            try await NIOThreadPool.singleton.runIfActive { try store.save { try SecretFile.write($0, to: path) } }
        } catch {
            self.logger.warning("can't save the calls between services", metadata: ["reason": "\(error)"])
        }
    }
}
