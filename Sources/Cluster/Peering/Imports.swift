import ClusterAPI
import Dialing
import JSON
import NIOCore
import NodeParts
import Protocol
import Registry
import Synchronization
import Units

/// The rows of one peer at one server. Only a valid difference changes them.
final class Imports: FarCatalog, FollowedViews {
    /// The instant of a confirmation may lie before the machine's start, so it is an age at an instant.
    struct Rows: Sendable {
        var set: ExportSet
        var services: SharedRegistry
        var gateways: SharedRegistry
        var confirmed: (age: Nanoseconds, at: Instant)
        var changed: Instant

        var age: Nanoseconds { self.confirmed.age + SystemClock.now().since(self.confirmed.at) }
        var isFresh: Bool { self.age < RowSource.silence }
    }

    let began: Instant = SystemClock.now()
    private let watches: WatchHub
    /// It has its own lock, so readers never wait for a large difference.
    private let importer: Mutex<Importer> = Mutex(Importer())
    private let state: Mutex<(rows: Rows?, end: ClusterError?)> = Mutex((nil, nil))

    init(on loop: any EventLoop) { self.watches = WatchHub(eventLoop: loop) }

    var rows: Rows? { self.state.withLock { $0.rows } }
    var digest: String { self.rows?.set.digest ?? "" }

    /// Ignores a difference that starts from other rows.
    /// - Parameter isWanted: runs while no other difference can be applied.
    func take(_ difference: [UInt8], age: Nanoseconds = .zero, if isWanted: () -> Bool = { true }) throws(ClusterError)
    {
        let failure: String? = self.importer.withLock { importer in
            do throws(JSONError) {
                guard isWanted(), let touched = try importer.apply(difference, at: SystemClock.wallTime() / 1000) else {
                    return nil
                }
                let (before, now): (Rows?, Instant) = (self.rows, SystemClock.now())
                let rows = Rows(
                    set: importer.set, services: SharedRegistry(importer.registry(of: .services)),
                    gateways: SharedRegistry(importer.registry(of: .meshGateways)), confirmed: (age, now),
                    changed: touched.isEmpty ? before?.changed ?? now : now)
                guard
                    self.state.withLock({ state in
                        if state.end == nil { state.rows = rows }
                        return state.end == nil
                    }), before == nil || !touched.isEmpty
                else { return nil }
                self.watches.publish(touched, at: rows.services.registry.appliedIndex, everything: before == nil)
                return nil
            } catch {
                return error.text
            }
        }
        if let failure { throw .refused(.invalid, "the exported services were refused: \(failure.shownOfPeer)") }
    }

    func close(_ reason: ClusterError) {
        self.state.withLock { $0.end = reason }
        self.watches.publish([], at: LogIndex(.max), everything: true)
    }

    var views: any FollowedViews { self }

    func hasSpareRoom(for topic: ViewTopic) -> Bool { true }

    func readyView(of topic: ViewTopic) -> TopicView? {
        guard let rows = self.state.withLock({ $0.end == nil ? $0.rows : nil }) else { return nil }
        let view = ReadView(
            topic == .meshGateways ? rows.gateways : rows.services, lastContact: rows.age, knownLeader: rows.isFresh)
        return TopicView(view: view, wasThere: true)
    }

    func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
        if let view = self.readyView(of: topic) { return view }
        let left: Nanoseconds = (self.began + RowSource.silence).since(SystemClock.now())
        if left > .zero { try await self.waitForChange(of: topic, after: .zero, timeout: min(left, timeout)) }
        guard let view = self.readyView(of: topic) else { throw self.state.withLock { $0.end } ?? .unreachablePeer }
        return view
    }

    func waitForChange(of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds) async throws(ClusterError) {
        let watch: [WatchKey] =
            switch topic {
            case .service: topic.watch
            case .meshService(let name):
                ViewTopic.service(named: Importer.proxyName(of: String(decoding: name.bytes, as: UTF8.self))).watch
            case .meshGateways: ViewTopic.service(named: Importer.gatewayName).watch
            case .node, .nodes, .services, .checks, .keys, .documents, .meshNames, .far: [.all(.services)]
            }
        guard await self.watches.wait(for: watch, after: index, timeout: timeout) else {
            throw .overloaded(leaderOnly: false)
        }
    }

    func confirmedView(of topic: ViewTopic) async throws(ClusterError) -> ReadView {
        try await self.view(of: topic, timeout: .seconds(2)).view
    }

    func answer(_ question: PeerDNSRequest, token: String) async throws(ClusterError) -> [UInt8] { throw .noPath }
}

extension String {
    /// A text that a peer may have chosen, for a log or a terminal.
    var shownOfPeer: String { String(Substring(self.unicodeScalars.prefix(500))).printable }
}
