import ClusterAPI
import GRPC
import LocalAgent
import Revocation
import Synchronization
import Units

/// One client's open stream, with its mailbox and its status.
final class AdsStream: Sendable {
    let id: UInt64
    let variant: AdsSession.Variant
    let call: ServerCall
    let mailbox: Mailbox
    private let state: Mutex<State>

    private struct State {
        var session: AdsSession
        var proxy: ProxyNode?
        /// Why the client gets only what checks inbound calls. Nil if it gets all.
        var restriction: XdsError?
        var lastAnswer: UInt64?
        /// The response with filters that is in flight.
        var filters: (nonce: String, since: ContinuousClock.Instant)?
        var isRetryPlanned = false
        var claimedProgress: Int = 0
    }

    private let since = SystemClock.wallTime()

    /// The ACL token of the request. "" if it has none.
    var token: String { self.call.metadata("x-consul-token") ?? "" }

    init(id: UInt64, _ variant: AdsSession.Variant, _ call: ServerCall) {
        self.id = id
        self.variant = variant
        self.call = call
        self.mailbox = Mailbox(call)
        self.state = Mutex(State(session: AdsSession(variant)))
    }

    var proxy: ProxyNode? {
        get { self.state.withLock { $0.proxy } }
        set { self.state.withLock { ($0.proxy, $0.session.runsWasm) = (newValue, newValue?.runsWasm == true) } }
    }

    var session: AdsSession { self.state.withLock { $0.session } }

    var heldChains: HeldChains { self.state.withLock { $0.session.heldChains } }

    /// Call this before the first `step`.
    func resume(_ chains: HeldChains, _ doubts: AdsSession.Doubts, restriction: XdsError?) {
        self.state.withLock { state in
            (state.restriction, state.session.isPartial) = (restriction, restriction != nil)
            state.session.chainsOfLastStream = chains
            state.session.doubtsOfLastStream = doubts
        }
    }

    var restriction: XdsError? { self.state.withLock { $0.restriction } }

    var doubts: AdsSession.Doubts { self.state.withLock { $0.session.doubts } }

    func doubtListeners() { if self.state.withLock({ $0.session.doubtListeners() }) { self.mailbox.retry() } }

    func step(_ input: AdsSession.Input) throws(XdsError) -> [AdsSession.Directive] {
        let now = SystemClock.wallTime()
        let result = self.state.withLock { state -> Result<[AdsSession.Directive], XdsError> in
            if case .request(let request) = input, !request.nonce.isEmpty { state.lastAnswer = now }
            if case .retry = input { state.isRetryPlanned = false }
            defer {
                let nonce: String? = state.session[.filter].underway?.nonce
                if nonce != state.filters?.nonce { state.filters = nonce.map { ($0, .now) } }
            }
            do throws(XdsError) { return .success(try state.session.step(input)) } catch { return .failure(error) }
        }
        return try result.get()
    }

    /// True if refused resources need a retry and none is planned yet. The caller must then plan it.
    func claimRetry() -> Bool {
        self.state.withLock { state in
            guard !state.isRetryPlanned, state.session.needsRetry else { return false }
            state.isRetryPlanned = true
            return true
        }
    }

    /// True if the client has accepted listeners or secrets since the last call, and has listeners. Envoy opens a port only when
    /// the listener's secrets are there, and tells nobody when it does.
    func claimProgress() -> Bool {
        self.state.withLock { state in
            let progress: Int = state.session[.listener].acceptedCount + state.session[.secret].acceptedCount
            guard progress > state.claimedProgress, !state.session[.listener].held.isEmpty else { return false }
            state.claimedProgress = progress
            return true
        }
    }

    /// Nil until the client has identified itself, and if it is deregistered.
    var status: ProxyStream? {
        let since = self.since
        return self.state.withLock { state in
            guard let proxy = state.proxy, state.restriction?.isNormal != true else { return nil }
            if let reason = state.restriction {
                let note: String = "\(reason). It gets new intentions, but no instances or certificates"
                return ProxyStream(refused: proxy.id, envoyVersion: proxy.version, since: since, reason: note)
            }
            var status = ProxyStream(
                proxyID: proxy.id, envoyVersion: proxy.version, isIncremental: state.session.variant == .incremental,
                since: since, lastAnswer: state.lastAnswer, unreachable: state.session.emptyLists,
                resources: ResourceType.allCases.filter { state.session[$0].isOpen }.map { state.session.status($0) })
            status.drainsAtDeny =
                !state.session.runsWasm
                && state.session[.filter].held.keys.contains { RevocationFilter(name: $0) != nil }
            if let filters = state.filters, .now - filters.since > .seconds(20) {
                let text: String =
                    "Envoy has not responded for 20 s, so new intentions don't apply. Check its extensions, and restart it"
                status.problems = [ProxyStream.Problem(service: "", text: text)]
            }
            return status
        }
    }
}

extension AdsSession {
    /// The clusters without a healthy instance, in order.
    var emptyLists: [String] { (self.target?[.endpoint].values.filter(\.isEmptyList).map(\.name) ?? []).sorted() }

    func status(_ kind: ResourceType) -> ProxyStream.Resources {
        let type = self[kind]
        let target = self.target?[kind] ?? [:]
        let wanted = type.wantsAll ? Array(target.keys) : type.names.filter { target[$0] != nil }
        return ProxyStream.Resources(
            type: kind.name, wanted: wanted.count,
            accepted: wanted.count(where: { type.held[$0]?.version == target[$0]?.version }),
            answers: type.acceptedCount, isWaiting: type.underway != nil,
            refusals: type.refusals.sorted { $0.key < $1.key }.map { .init(name: $0.key, reason: $0.value.reason) })
    }
}
