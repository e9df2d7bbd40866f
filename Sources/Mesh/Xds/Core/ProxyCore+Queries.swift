import ClusterAPI
import Logging
import MeshPolicy
import Units

// Prepared queries as upstreams. Only servers have the queries and their tokens, so they execute them.

/// A prepared query with the tokens of a proxy's streams. Proxies with the same tokens share its result.
public struct QueryCall: Sendable, Hashable, Codable {
    /// The name or id, as written in the registration.
    public var name: String
    var accessors: Set<String>
    /// The other datacenter that executes it. Nil for this one.
    var datacenter: String?
}

struct QueryResult: Sendable, Equatable, Codable {
    struct Instance: Hashable, Codable {
        var node: String
        var id: String
        var place: MeshInstance.Place
        var weight: UInt32
    }

    /// In lower case. Nil until the query has found an instance.
    var service: String?
    var instances: Set<Instance> = []
    /// The other datacenter that has the instances. Nil for this one.
    var datacenter: String?
}

/// The outcome of one execution.
struct QueryAnswer: Sendable {
    /// Nil if the query could not be executed. The last result then stays.
    var result: QueryResult?
    var problem: String?
    /// True if the datacenter of the query has no instance, and those of another one are unknown.
    var lacksFailover: Bool = false
}

extension ProxyCore {
    /// Call this when the tokens of a proxy may have changed.
    mutating func outdateQueries(of id: String) {
        guard let proxy = self.proxies[id], let call = proxy.queries.first,
            call.accessors != proxy.accessors
        else { return }
        // No stream may get what was made for other rights.
        self.proxies[id]?.resources = nil
        self.work.outdated.insert(id)
        self.work.unassembled.insert(id)
    }

    /// Follows the queries of the proxy's registration.
    mutating func updateQueries(of id: String) {
        guard let proxy = self.proxies[id] else { return }
        let calls: [QueryCall] = proxy.registration.upstreams.filter(\.isQuery).compactMap { upstream in
            let far: String? = upstream.datacenter(otherThan: self.identity.datacenter)
            if let far, !self.datacenters.contains(far) { return nil }
            return QueryCall(name: upstream.service, accessors: proxy.accessors, datacenter: far)
        }
        if calls == proxy.queries { return }
        for old in proxy.queries {
            // A stream has ended. The others may still see what they have.
            for call in calls
            where call.name == old.name && call.datacenter == old.datacenter
                && call.accessors.isSubset(of: old.accessors)
            {
                self.queryResults[call] = self.queryResults[call] ?? self.queryResults[old]
            }
        }
        self.proxies[id]?.queries = calls
        self.updateNeeds(of: id)
    }

    /// The streams whose tokens execute the query.
    func streams(of call: QueryCall) -> [UInt64] {
        self.needs.users(of: .source(.query(call))).min().flatMap { self.proxies[$0]?.streams } ?? []
    }

    mutating func update(_ answer: QueryAnswer, of call: QueryCall) -> [ProxyDirective] {
        let users: Set<String> = self.needs.users(of: .source(.query(call)))
        if users.isEmpty { return [] }
        let last: QueryResult = self.queryResults[call] ?? self.saved.queries?[call] ?? QueryResult()
        var answer: QueryAnswer = answer
        if answer.lacksFailover, last.datacenter == call.datacenter { answer.result = QueryResult() }
        if let reason = answer.problem {
            let summary: String =
                answer.result == nil
                ? "a prepared query can't be executed: proxies keep its last instances"
                : "a proxy does not get all instances of a prepared query"
            self.raise(.query(call), Problem(summary: summary, service: call.name, reason: reason))
        } else {
            self.clear(.query(call))
        }
        var result: QueryResult = answer.result ?? last
        if self.isSettling, answer.problem == nil, result.service == last.service, last.datacenter == nil,
            result.datacenter == nil
        {
            // The catalog may not have this node's instances again yet.
            result.instances.formUnion(
                (self.saved.queries?[call]?.instances ?? []).intersection(last.instances).filter {
                    $0.node == self.identity.nodeName && self.registrations.hasService($0.id)
                })
        }
        // Another service means another cluster, and that would close the connections to the old one.
        if result.instances.isEmpty { (result.service, result.datacenter) = (last.service, last.datacenter) }
        if self.queryResults.updateValue(result, forKey: call) == result { return self.finish() }
        if result.instances.isEmpty, answer.problem == nil {
            self.direct(
                .log(.warning, "an upstream of proxies has no healthy instance in the mesh", ["query": call.name]))
        }
        self.work.isUnsaved = true
        self.work.outdated.formUnion(users)
        self.work.unassembled.formUnion(users)
        return self.finish()
    }

    /// The endpoints of the proxy's clusters for queries.
    func queriedEndpoints(of proxy: Proxy) -> [EncodedResource] {
        (proxy.snapshot?.upstreams ?? []).filter { !$0.query.isEmpty }.compactMap { upstream in
            var found: [QueryResult.Instance] = []
            if let call = proxy.queries.first(where: {
                $0.name == upstream.query && $0.datacenter == upstream.queryDatacenter
            }),
                let result = self.queryResults[call]
            {
                found = result.instances.sorted { ($0.node, $0.id) < ($1.node, $1.id) }
            }
            return try? EncodedResource.endpoints(
                of: upstream.cluster,
                found.map { MeshInstance(address: $0.place.address, port: $0.place.port, weight: $0.weight) })
        }
    }
}

extension ProxyRegistration.Upstream {
    /// In lower case. Nil if the upstream names none, or this one.
    func datacenter(otherThan own: String) -> String? {
        self.datacenter.isEmpty || sameName(self.datacenter, own) ? nil : self.datacenter.asciiLowercased
    }
}
