import APIAnswers
import AccessPolicy
import HTTPAPI
import JSON
import LocalAgent
import Protocol
import Synchronization

extension ProxyStream {
    /// Without what it tells of services and nodes that the caller may not see.
    fileprivate func seen(by caller: Caller) -> ProxyStream {
        if caller.seesCatalog { return self }
        var stream = self
        // A cluster's instances may come from several services, on any nodes.
        stream.unreachable = []
        stream.problems.removeAll {
            !$0.service.isEmpty && !caller.permits(.read(.service, $0.service))
                || !$0.node.isEmpty && !caller.permits(.read(.node, $0.node))
        }
        return stream
    }
}

/// `/v1/agent/connect/proxies`, a route of our own: the proxies that this agent configures, and their acknowledgements.
/// With `?refused`, also those that it refuses, and the registered ones that have no stream.
struct ProxyHandlers {
    let agent: any LocalAgentAPI
    let mesh: any MeshAPI
    let builtIn: BuiltInProxies

    func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let state = await self.agent.state()
        let known = await self.mesh.proxies()
        let all = known + self.withoutStream(in: state, besides: known)
        let streams = all.sorted { ($0.proxyID, $0.since) < ($1.proxyID, $1.since) }.filter { stream in
            guard stream.isConnected || request.query.has("refused") else { return false }
            // Only an operator sees the proxies that are not registered.
            return request.caller.permits(
                state.service(stream.proxyID).map { .read(.service, $0.name) } ?? .read(.operator))
        }
        let statuses: [ProxyStatus] = streams.map { stream in
            var status: ProxyStatus = .init(stream.seen(by: request.caller))
            if status.isAbsent, self.builtIn.contains(stream.proxyID) { status.BuiltIn = true }
            return status
        }
        return .json(request, encoding: statuses)
    }

    /// These have no problems: the built-in proxy may run in place of an Envoy.
    private func withoutStream(in state: LocalState, besides known: [ProxyStream]) -> [ProxyStream] {
        let ids = Set(known.map(\.proxyID))
        return state.services.filter { !$0.kind.isEmpty && !ids.contains($0.id) }.map { ProxyStream(absent: $0.id) }
    }
}
