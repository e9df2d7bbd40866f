import ClusterAPI
import FoundationEssentials
import JSON
import Protocol
import Registry
import Units

/// Answers a request to this agent's HTTP API.
public typealias LocalAPI = @Sendable (PeerHTTPRequest) async -> PeerHTTPResponse

extension ProxyConfigurations {
    /// The pauses between two executions of a query. An agent sees changes of the service's proxies, but not those of the query.
    private static let queryPause: (shortest: Duration, further: Nanoseconds) = (
        .milliseconds(250), .milliseconds(2750)
    )

    func use(_ api: @escaping LocalAPI) { self.api = api }

    func followQuery(_ call: QueryCall) async {
        // A proxy waits for the first result, and a query may wait for a silent datacenter.
        let timer: Task<Void, Never> = self.afterFarPatience { core in
            core.datacenters.isEmpty || core.queryResults[call] != nil
                ? [] : core.update(QueryAnswer(problem: "there is no answer yet"), of: call)
        }
        defer { timer.cancel() }
        while !Task.isCancelled {
            let topic: ViewTopic? = self.core.queryResults[call]?.service.map { .meshService(named: $0) }
            var seen: [ViewTopic: LogIndex] = [:]
            if let topic {
                seen[topic] = try? await self.follower(topic).state().appliedIndex
                if let name = self.core.queryResults[call]?.datacenter {
                    // A silent datacenter must not delay the return to local instances.
                    let far: ViewTopic = topic.at(name)
                    seen[far] = try? await self.follower(far).state(within: .milliseconds(250)).appliedIndex
                }
            }
            let began: ContinuousClock.Instant = .now
            let answer: QueryAnswer = await self.execute(call)
            self.pass { $0.update(answer, of: call) }
            // A large result or a busy server gets longer pauses.
            let took: Duration = .now - began
            try? await Task.sleep(for: min(max(Self.queryPause.shortest, took * 10), .seconds(5)))
            if await self.waitForChange(after: seen) { continue }
            if topic == nil, self.core.queryResults[call]?.service != nil { continue }
            try? await Task.sleep(for: .nanoseconds(Self.queryPause.further.rawValue))
        }
    }

    /// False if it could not wait.
    private func waitForChange(after seen: [ViewTopic: LogIndex]) async -> Bool {
        let cluster: any NodeAPI = self.world.cluster
        return await withTaskGroup(of: Bool.self) { group in
            for (topic, index) in seen {
                group.addTask {
                    (try? await cluster.waitForChange(of: topic, after: index, timeout: Self.queryPause.further)) != nil
                }
            }
            defer { group.cancelAll() }
            return await group.next() ?? false
        }
    }

    /// All streams of a proxy get the same resources, so the result has the instances that all their tokens get.
    private func execute(_ call: QueryCall) async -> QueryAnswer {
        guard let api = self.api else { return QueryAnswer(problem: "the agent's API is not running") }
        var common = QueryAnswer()
        for token in Set(self.core.streams(of: call).compactMap { self.streams[$0]?.token }) {
            var (request, header) = (PeerHTTPRequest(), PeerHeader())
            request.method = "GET"
            request.target = "/v1/query/\(PercentEncoding.of(call.name))/execute?connect=true"
            // A failover then reads the server's view, and fetches nothing over the link.
            if !self.core.datacenters.isEmpty { request.target += "&cached" }
            if let datacenter = call.datacenter { request.target += "&dc=\(PercentEncoding.of(datacenter))" }
            (header.name, header.value) = ("X-Consul-Token", token)
            if !token.isEmpty { request.headers = [header] }
            let answer = QueryAnswer(await api(request), home: self.world.cluster.identity.datacenter)
            guard var result = answer.result else { return answer }
            if let other = common.result { result.instances.formIntersection(other.instances) }
            common = QueryAnswer(result: result, problem: common.problem ?? answer.problem)
        }
        if let datacenter = call.datacenter, common.problem == nil, common.result?.instances.isEmpty == true {
            common.problem =
                "\(datacenter) has no healthy one, or hides them: a local token counts as anonymous there. "
                + "Give the query a token, or the proxy a global one"
        }
        return common
    }
}

extension QueryAnswer {
    fileprivate init(_ response: PeerHTTPResponse, home: String) {
        self.init()
        guard response.status == 200, let body = try? JSONValue.parse([UInt8](response.body)).fields else {
            if response.status == 403 || response.status == 404 { self.result = QueryResult() }
            let text: String = .init(decoding: response.body.prefix(256), as: UTF8.self)
            // A removed link has only its text in the API.
            if text.hasPrefix(ClusterError.noPath.description) { self.result = QueryResult() }
            self.problem = "\(response.status) \(text)"
            return
        }
        if response.headers.contains(where: { sameName($0.name, QueryFailover.incompleteHeader) }) {
            self.problem = "a datacenter of its failover does not answer: serai datacenter list shows why"
            self.lacksFailover = true
            return
        }
        if body["PeerName"]?.text?.isEmpty == false {
            self.result = QueryResult()
            self.problem = "a query upstream can't reach a peer: use DestinationPeer"
            return
        }
        let datacenter: String = body["Datacenter"]?.text ?? ""
        let isFar: Bool = !datacenter.isEmpty && !sameName(datacenter, home)
        let all: [QueryResult.Instance] = (body["Nodes"]?.elements ?? []).compactMap { .init($0.fields, isFar: isFar) }
        let usable: [QueryResult.Instance] = all.filter { IPAddress($0.place.address) != nil }
        self.result = QueryResult(
            service: body["Service"]?.text?.asciiLowercased, instances: Set(usable),
            datacenter: isFar ? datacenter : nil)
        if response.headers.contains(where: { sameName($0.name, "X-Consul-Results-Filtered-By-ACLs") }) {
            self.problem =
                "the token of the query, or else of the proxy, lacks permission 'service:read' or 'node:read' on them"
        } else if usable.count < all.count {
            self.problem = "some have a host name as address. Register them with an IP address"
        }
    }
}

extension QueryResult.Instance {
    /// Nil if the instance gets no calls.
    fileprivate init?(_ row: [String: JSONValue], isFar: Bool) {
        var node: [String: JSONValue] = row["Node"]?.fields ?? [:]
        var service: [String: JSONValue] = row["Service"]?.fields ?? [:]
        if isFar {
            if let wan = node["TaggedAddresses"]?.fields["wan"], wan.text != "" { node["Address"] = wan }
            let wan: [String: JSONValue] = service["TaggedAddresses"]?.fields["wan"]?.fields ?? [:]
            if let address = wan["Address"], address.text != "" { service["Address"] = address }
            if let port = wan["Port"], port.count != 0 { service["Port"] = port }
        }
        // A critical check is one that the query ignores.
        let warns: Bool = (row["Checks"]?.elements ?? []).contains {
            $0.fields["Status"]?.text == CheckStatus.warning.rawValue
        }
        let weight: Int = service["Weights"]?.fields[warns ? "Warning" : "Passing"]?.count ?? 1
        guard weight > 0, let port = service["Port"]?.count, (1...65_535).contains(port) else { return nil }
        let own: String = service["Address"]?.text ?? ""
        let address: String = own.isEmpty ? node["Address"]?.text ?? "" : own
        self.init(
            node: node["Node"]?.text ?? "", id: service["ID"]?.text ?? "", place: .init(address: address, port: port),
            weight: UInt32(clamping: weight))
    }
}
