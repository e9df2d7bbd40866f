import APIAnswers
import AccessPolicy
import CallRecord
import Calls
import Certificates
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import MeshPolicy
import NIOCore
import Protocol
import Registry
import Units

/// Routes of our own for the record of calls: who calls whom in the mesh, how often, and what fails.
public struct CallHandlers: Sendable {
    private let mesh: any MeshAPI

    public init(mesh: any MeshAPI) { self.mesh = mesh }

    private func keeper() throws(APIError) -> CallKeeper {
        guard let keeper = self.mesh.calls else { throw APIError(404, "only servers know the calls") }
        return keeper
    }

    private func summary(seconds: UInt64, about service: String? = nil) async throws(APIError) -> CallSummary {
        let keeper: CallKeeper = try self.keeper()
        return try await APIError.converting(await keeper.summary(.init(seconds: seconds, about: service)))
    }

    private func seconds(_ request: APIRequest, default usual: String) throws(APIError) -> UInt64 {
        let text: String = request.query.first("since") ?? usual
        guard let seconds = CallPages.seconds(text) else {
            throw APIError(400, "Invalid since \"\(text)\": it must be a duration such as 5m, 12h or 30d")
        }
        return seconds
    }

    // MARK: - Reading

    /// With `?subsets`, a pair has one row for each subset of its destination. With `?failing`, the answer has no pairs.
    func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        func name(_ parameter: String) -> String? {
            request.query.first(parameter).flatMap { $0.isEmpty ? nil : $0.asciiLowercased }
        }
        let (source, destination): (String?, String?) = (name("source"), name("destination"))
        let seconds: UInt64 = try request.flag("failing") == true ? 0 : self.seconds(request, default: "24h")
        let seesAny: Bool = request.caller.permits(AccessQuestion(.read, .service, .any))
        var summary: CallSummary = try await self.summary(seconds: seesAny ? seconds : 0, about: destination ?? source)
        if try request.flag("subsets") != true {
            (summary.calls, summary.open) = (summary.calls.withoutSubsets, summary.open.withoutSubsets)
        }
        let shown: ShownCalls = .init(summary, seconds: seconds, to: request.caller)
        let list: CallList = shown.list(
            about: (destination ?? source).map { [$0] }, areCallers: destination != nil, api
        ) {
            [$0.source, nil].contains(source) && [$0.destination, nil].contains(destination)
        }
        return .json(request, encoding: list)
    }

    /// The pairs for which a change of intentions would make a difference. Nothing is written.
    func plan(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let seconds: UInt64 = try self.seconds(request, default: "35d")
        let registry: Registry = try await api.view(.default).registry
        let plan: CallPlan = try .init(request, in: registry, fallback: api.settings.intentionFallback)
        let only: [String]? = plan.destinations.contains(Intention.anyone) ? nil : plan.destinations.sorted()
        var summary: CallSummary = try await self.summary(seconds: seconds, about: only?.count == 1 ? only?.first : nil)
        (summary.calls, summary.open) = (summary.calls.withoutSubsets, summary.open.withoutSubsets)
        let shown: ShownCalls = .init(summary, seconds: seconds, to: request.caller)
        var list: CallList = shown.list(about: only, areCallers: true, api) { pair in
            !pair.isPlain && CallPair.peer(at: pair.destinationPlace) == nil
                && only?.contains(pair.destination) != false
                && request.caller.permits(.read(.intention, pair.destination))
        }
        let seen: Set<String> = Set(list.Pairs.flatMap { [$0.Source, $0.Destination] })
        list.Unknown = plan.names.subtracting(seen).sorted().filter {
            request.caller.permits(.read(.service, $0)) && registry.instances(ofService: $0).value.isEmpty
                && registry.meshEndpoints(of: $0).value.isEmpty
        }
        (list.Pairs, list.Failing, list.Restricted) = (try plan.changed(list.Pairs), [], try plan.restricted())
        return .json(request, encoding: list)
    }

    /// `?subsets` is as for `list`. `?plain` adds the connections without mutual TLS, with an empty source.
    func traffic(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let seconds: UInt64 = try self.seconds(request, default: "24h")
        let showsPlain: Bool = try request.flag("plain") == true
        let (all, isCurrent) = try await self.sent(seconds: seconds, bySubsets: try request.flag("subsets") == true)
        let seen: [CallPair: CallCounts] = all.filter { pair, _ in
            (pair.isPlain ? showsPlain : request.caller.permits(.read(.service, pair.source)))
                && request.caller.permits(.read(.service, pair.destination))
        }
        return .json(request, encoding: TrafficList(seen, seconds: seconds, isCurrent: isCurrent))
    }

    /// The calls of this datacenter's services to those of its mesh. The pairs have no places.
    public func sent(
        seconds: UInt64, about service: String? = nil, bySubsets: Bool = false
    ) async throws(APIError) -> (calls: [CallPair: CallCounts], isCurrent: Bool) {
        let summary: CallSummary = try await self.summary(seconds: seconds, about: service)
        var sums: [CallPair: CallCounts] = [:]
        for (pair, row) in summary.calls.all
        where pair.sourcePlace.isEmpty && CallPair.peer(at: pair.destinationPlace) == nil
            && (row.counts.sent > 0 || row.counts.received == 0)
        {
            let named: CallPair = .init(
                source: pair.source, destination: pair.destination, subset: bySubsets ? pair.subset : "")
            sums[named, default: CallCounts()] += row.counts
        }
        return (sums, summary.isCurrent)
    }

    // MARK: - Reports

    /// A client agent reports what its proxies have counted.
    func report(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent, let node = request.origin else {
            throw APIError(403, "only agents can use this route")
        }
        guard let report = MeshWire.decode(CallReport.self, request.body.readableBytesView) else {
            throw APIError(400, "Request decode failed: not a report of calls")
        }
        guard let receipt = try await self.keeper().take(report, of: node) else { throw Self.noLeader }
        return APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(receipt)))
    }

    /// Another server asks the leader.
    func answerServer(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent, let node = request.origin, let keeper = self.mesh.calls, keeper.isServer(node) else {
            throw APIError(403, "only servers can use this route")
        }
        guard let question = MeshWire.decode(CallKeeper.Request.self, request.body.readableBytesView) else {
            throw APIError(400, "Request decode failed: not a question about calls")
        }
        guard let answer = await keeper.answer(question) else { throw Self.noLeader }
        return APIResponse(content: .json, body: ByteBuffer(bytes: answer))
    }

    private static var noLeader: APIError { APIError(503, "no leader takes calls now", retryAfter: 5) }

    /// A built-in proxy reports to its agent. It may speak only for its own service.
    func reportOfProxy(_ request: APIRequest, _ agent: any LocalAgentAPI) async throws(APIError) -> APIResponse {
        let service: String = request.restText.asciiLowercased
        guard !service.isEmpty else { throw APIError(400, "Missing service name") }
        guard var calls = MeshWire.decode(ProxyCalls.self, request.body.readableBytesView) else {
            throw APIError(400, "Request decode failed: not the calls of a proxy")
        }
        func isOwn(_ pair: CallPair, _ row: CallTable.Row) -> Bool {
            let isSource: Bool = pair.source == service && pair.sourcePlace.isEmpty
            let isDestination: Bool = pair.destination == service && pair.destinationPlace.isEmpty
            return (isSource || isDestination)
                && CallCounts.Counter.allCases.allSatisfy {
                    row.counts[$0] == 0 || ($0.isOfDestination ? isDestination : isSource)
                }
        }
        (calls.news, calls.underWay.open) = (calls.news.filter(isOwn), calls.underWay.open.filter(isOwn))
        (calls.underWay.stuck, calls.services) = (CallTable(), [service])
        let id: String = request.query["proxy-id"]
        let isRegistered: Bool = await agent.hasProxy(id, of: request.restText)
        self.mesh.tally?.add(calls, by: isRegistered ? id : nil, isStreamed: false)
        return .bool(request, true)
    }
}

/// What one token may see of the record.
private struct ShownCalls {
    let summary: CallSummary
    let start: UInt64
    let caller: Caller

    init(_ summary: CallSummary, seconds: UInt64, to caller: Caller) {
        (self.summary, self.caller) = (summary, caller)
        self.start = summary.now.less(seconds)
    }

    /// - Parameters:
    ///   - services: those whose gaps matter. Nil for all.
    ///   - areCallers: true if only the calls to them are asked for.
    func list(about services: [String]?, areCallers: Bool, _ api: HTTPAPI, where isWanted: (CallPair) -> Bool)
        -> CallList
    {
        var (gaps, stops): ([String: UInt64], [String: UInt64]) = ([:], [:])
        var rows: [(pair: CallPair, row: CallTable.Row)] = []
        for (pair, row) in self.summary.calls.all {
            if !pair.isGap {
                if isWanted(pair), self.caller.sees(pair) { rows.append((pair, row)) }
            } else if pair.destination.isEmpty
                || services?.contains(pair.destination) != false && self.reads(pair.destination)
            {
                guard row.last >= self.start else { continue }
                if pair.isStop { stops[pair.destination] = row.last } else { gaps[pair.destination] = row.last }
            }
        }
        let (readsAll, registry): (Bool, Registry?) = (
            self.caller.permits(AccessQuestion(.read, .service, .all)), api.newestState
        )
        func name(of proxy: CallSummary.Silence) -> String? {
            registry?.services(onNode: proxy.node).first { $0.id == proxy.id }?.name
        }
        var silent: [CallCoverage.Proxy] = []
        for var one in self.summary.silent {
            let showsNode: Bool = self.caller.permits(.read(.node, one.node))
            let isShown: Bool = showsNode && (readsAll || name(of: one).map(self.reads) == true)
            one.services = one.services.filter { isShown ? self.reads($0) : self.caller.owns($0) }
            if !one.services.isEmpty { silent.append(.init(one, showsNode: showsNode)) }
        }
        // Only the first ones are named.
        let isAsked: (CallCoverage.Proxy) -> Bool = { $0.Services.contains { services?.contains($0) == true } }
        silent = silent.filter(isAsked) + silent.filter { !isAsked($0) }
        let isOwner: Bool = areCallers && services?.allSatisfy(self.caller.owns) == true
        let seesAll: Bool = isOwner || readsAll
        var record = CallCoverage(
            self.summary, start: self.start, gaps: gaps, stops: stops, silent: silent, mayHide: !seesAll)
        if seesAll, !isOwner, !self.caller.permits(AccessQuestion(.read, .node, .all)) {
            record.Complete = false
            record.Notes.append("Proxies that don't report are hidden if the token may not read their nodes.")
        }
        return CallList(
            rows.sorted { $0.pair < $1.pair }.map {
                CallRow($0.pair, $0.row, open: self.summary.open[$0.pair]?.counts.calls ?? 0)
            },
            failing: self.summary.failing.filter { isWanted($0.pair) }.seen(by: self.caller).map(FailingRow.init),
            record,
            default: api.settings.intentionFallback.rawValue, others: api.cluster.otherDatacenters)
    }

    private func reads(_ service: String) -> Bool { self.caller.permits(.read(.service, service)) }
}
