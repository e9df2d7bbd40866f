import APIClient
import CallRecord
import FoundationEssentials
import Logging
import NIOCore
import Synchronization
import Units

/// Counts the connections of one proxy, and reports them to its agent.
final class CallCounter: Sendable {
    private struct State {
        var news: CallTable = .init()
        var open: [CallPair: CallCounts] = [:]
        /// The agent may have taken it.
        var unanswered: ProxyCalls?
        /// True from a refusal until the agent takes a report.
        var hasWarned: Bool = false
    }

    /// The statuses that a repetition won't change.
    private static let refusals: Range<Int> = 400..<429

    private let service: String
    private let state: Mutex<State> = Mutex(State())

    init(service: String) { self.service = service }

    /// - Parameters:
    ///   - place: of the destination. Empty for this datacenter.
    ///   - failure: nil if the connection is made. It then counts as open while the channel is.
    func called(
        _ service: String, at place: String, _ channel: any Channel, failure: CallCounts.Counter?
    ) {
        let pair: CallPair = .init(
            source: self.service.asciiLowercased, destination: service.asciiLowercased,
            destinationPlace: place)
        self.count(.connections, pair, channel, failure)
    }

    func wasCalled(by service: String, at place: String, _ channel: any Channel, isAdmitted: Bool) {
        let pair: CallPair = .init(
            source: service.asciiLowercased, destination: self.service.asciiLowercased, sourcePlace: place)
        self.count(.receivedConnections, pair, channel, isAdmitted ? nil : .denied)
    }

    private func count(
        _ counter: CallCounts.Counter, _ pair: CallPair, _ channel: any Channel, _ failure: CallCounts.Counter?
    ) {
        var counts: CallCounts = .init()
        counts[counter] = 1
        if let failure { counts[failure] = 1 }
        self.state.withLock { state in
            state.news.add(counts, to: pair, at: 0)
            state.news.bound()
            if failure == nil { state.open[pair, default: CallCounts()] += counts }
        }
        if failure != nil { return }
        channel.closeFuture.whenComplete { _ in
            self.state.withLock { state in
                state.open[pair]?[counter] -= 1
                if state.open[pair]?.isZero == true { state.open[pair] = nil }
            }
        }
    }

    /// Runs until the task is cancelled, and then reports the rest.
    /// - Parameter proxyID: nil if flags define the proxy.
    func run(proxyID: String?, _ api: any AgentAPI, _ logger: Logger) async {
        var pause: Duration = .seconds(5)
        while (try? await Task.sleep(for: pause)) != nil {
            pause = await self.report(proxyID, api, logger) ? .seconds(5) : .seconds(60)
        }
        // These requests must outlast the cancellation.
        for _ in 0..<2 where self.state.withLock({ !$0.news.isEmpty || $0.unanswered != nil }) {
            _ = await Task { await self.report(proxyID, api, logger) }.value
        }
    }

    /// - Returns: false if the agent refuses reports.
    private func report(_ proxyID: String?, _ api: any AgentAPI, _ logger: Logger) async -> Bool {
        var calls: ProxyCalls = .init()
        self.state.withLock { state in
            if let again = state.unanswered.take() {
                (calls.id, calls.news) = (again.id, again.news)
            } else if !state.news.isEmpty {
                calls.id = .random(in: 1...UInt64.max)
                swap(&calls.news, &state.news)
            }
            for (pair, counts) in state.open { calls.underWay.open.add(counts, to: pair, at: 0) }
        }
        var status: Int?
        do {
            let reply: AgentReply = try await api.send(
                .POST, "/v1/agent/connect/calls/\(PercentEncoding.of(self.service))",
                query: proxyID == nil ? [] : [("proxy-id", proxyID)], body: Array(try JSONEncoder().encode(calls)),
                timeout: .seconds(2))
            status = Int(reply.status)
            self.warn(ifRefused: reply, logger)
        } catch {
            logger.debug("could not report the calls to the agent", metadata: ["reason": "\(error)"])
        }
        if status != 200, calls.id != 0 { self.state.withLock { $0.unanswered = calls } }
        return !Self.refusals.contains(status ?? 0)
    }

    private func warn(ifRefused reply: AgentReply, _ logger: Logger) {
        if reply.status == 200 { self.state.withLock { $0.hasWarned = false } }
        guard Self.refusals.contains(reply.status), !self.state.withLock({ exchange(&$0.hasWarned, with: true) })
        else { return }
        logger.warning(
            "the agent refuses this proxy's reports: the record of calls lacks them",
            metadata: ["reason": "status \(reply.status): \(reply.text.prefix(200))"])
    }
}
