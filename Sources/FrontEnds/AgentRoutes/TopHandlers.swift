import APIAnswers
import AccessPolicy
import ClusterAPI
import Fairness
import HTTPAPI
import Units

/// `/v1/agent/top`. What the caller may not see is summed up in one row of each list.
enum TopHandlers {
    private struct Sum {
        /// One of the accounts in the sum.
        let account: Account
        var usage = Usage()
        var limit: Account.Limit?
        var open: Int = 0
        var memory: Int = 0

        /// A caller's whole share of requests or of memory weighs as much as one processor.
        var cost: Double { self.usage.time + Double(self.open) / 16_384 + Double(self.memory) / Double(256 << 20) }
    }

    private static let hidden: String = "(hidden)"

    static func top(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard let count = Int(request.query.first("limit") ?? "10"), (1...100).contains(count) else {
            throw APIError(400, "?limit must be a number from 1 to 100")
        }
        let (lanes, now): ([Lane], Instant) = (api.accounts.lanes, api.surroundings.now())
        var answer = TopAnswer(node: api.cluster.identity.nodeName)
        let seesTokens: Bool = request.caller.permits(.init(.read, .acl, .single))
        let tokens: [(key: String, value: Sum)] = self.costliest(count, of: lanes, at: now, holdingAt: api) {
            switch $0.account.credential {
            case .absent: "absent"
            case .unverified: "unverified"
            case .token(let secret) where secret.exposed == AccessToken.anonymousSecret: "absent"
            case .token(let secret): seesTokens || secret.exposed == request.token ? "=" + secret.exposed : self.hidden
            }
        }
        for (key, sum) in tokens {
            var row: TopAnswer.Row = self.row("", sum)
            (row.Name, row.Description) =
                key == self.hidden
                ? (key, "their names need acl:read") : await sum.account.credential.names(by: api.callers)
            answer.Tokens.append(row)
        }
        answer.Nodes = self.costliest(count, of: lanes, at: now, holdingAt: api) { lane in
            let (node, address): (String, String) = (lane.account.node, lane.account.address)
            if node.isEmpty { return address.isEmpty ? "(local)" : address }
            return request.caller.permits(.read(.node, node)) ? node : self.hidden
        }.map { self.row($0.key, $0.value) }
        answer.Routes = self.costliest(count, of: lanes, at: now, holdingAt: nil, by: \.route).map {
            var row: TopAnswer.Row = self.row($0.key, $0.value)
            (row.SlowedBy, row.Open, row.Memory) = ("", nil, nil)
            return row
        }
        return .json(request, encoding: answer)
    }

    private static func costliest(
        _ count: Int, of lanes: [Lane], at now: Instant, holdingAt api: HTTPAPI?, by key: (Lane) -> String
    ) -> [(key: String, value: Sum)] {
        var sums: [String: Sum] = [:]
        var counted: Set<ObjectIdentifier> = []
        for lane in lanes {
            let usage: Usage = lane.perSecond(at: now)
            var held: (requests: Int, bytes: Int) = (0, 0)
            if let api, counted.insert(ObjectIdentifier(lane.account)).inserted {
                held = api.holdings(of: lane.account)
            }
            if usage.requests + usage.refusals < 0.05, usage.time < 0.0005, held == (0, 0) { continue }
            var sum: Sum = sums[key(lane)] ?? Sum(account: lane.account)
            sum.usage.add(usage)
            (sum.open, sum.memory) = (sum.open + held.requests, sum.memory + held.bytes)
            sum.limit = sum.limit ?? lane.account.slowedBy(at: now)
            sums[key(lane)] = sum
        }
        return Array(sums.sorted { $0.value.cost > $1.value.cost }.prefix(count))
    }

    private static func row(_ name: String, _ sum: Sum) -> TopAnswer.Row {
        var row = TopAnswer.Row()
        (row.Name, row.SlowedBy) = (name, sum.limit?.rawValue ?? "")
        row.CPU = (sum.usage.time * 1000).rounded() / 1000
        row.Requests = (sum.usage.requests * 10).rounded() / 10
        row.Refused = (sum.usage.refusals * 10).rounded() / 10
        row.Bytes = sum.usage.bytes.rounded()
        (row.Open, row.Memory) = (sum.open, sum.memory)
        return row
    }
}
