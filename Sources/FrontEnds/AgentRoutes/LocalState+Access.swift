import APIModel
import AccessPolicy
import ClusterAPI
import HTTPAPI
import LocalAgent
import Protocol
import Registry
import Units

// The rights for this agent's own services and checks. A service is protected by its name, however its id reads.
//
// The handlers check the row that a request names, also if the request changes nothing. The agent then checks every row that it
// does change (`ChangeRights`).

extension LocalState {
    /// Nothing for an unknown id.
    func needs(ofService id: String) -> [AccessQuestion] { self.service(id).map { [.write(.service, $0.name)] } ?? [] }

    /// Nothing for an unknown id.
    func needs(ofCheck id: String) -> [AccessQuestion] {
        guard let check = self.check(id) else { return [] }
        return self.needs(ofChecksOf: check.serviceID, on: check.node)
    }

    /// - Parameter service: an id; "" for the node itself.
    func needs(ofChecksOf service: String, on node: String) -> [AccessQuestion] {
        service.isEmpty ? [.write(.node, node)] : self.needs(ofService: service)
    }
}

extension HTTPAPI {
    /// Changes what is registered at this agent, and waits for the catalog until the client disconnects.
    /// - Parameter needs: the rights for the row that the request names.
    func change(
        _ change: AgentRequest, at agent: any LocalAgentAPI, _ request: APIRequest,
        needs: (LocalState) -> [AccessQuestion]
    ) async throws(APIError) -> APIResponse {
        let writer =
            request.isUnasked ? nil : try await self.writer(of: change, request, needs(await agent.state()))
        return try await request.changing { () async throws(LocalAgentError) in
            try await agent.request(change, by: writer)
        }
    }

    private func writer(
        of change: AgentRequest, _ request: APIRequest, _ needs: [AccessQuestion]
    ) async throws(APIError) -> LocalWriter {
        var checked: Set<AccessQuestion> = []
        for need in needs where checked.insert(need).inserted { try request.require(need) }
        try await self.requireTargets(of: change.checks, request)
        // A sidecar may bring its own token.
        var sidecar: Caller?
        if case .putService(let service, _, _) = change, let token = service.sidecar.first?.token, !token.isEmpty,
            !request.caller.isUnlimited
        {
            sidecar = try await self.identify(token, from: request.tokenSender)
        }
        return LocalWriter(isLimited: !request.caller.isUnlimited, owner: request.owner) {
            [checked, sidecar] question in
            if checked.contains(question) { return nil }
            guard request.caller.permits(question) else {
                return sidecar?.permits(question) == true ? nil : request.caller.refusal(of: question)
            }
            request.note(question)
            return nil
        }
    }

    /// An alias check shows the status and the output of its target on another node. Any service may get an id that is still free.
    private func requireTargets(of checks: [CheckDefinition], _ request: APIRequest) async throws(APIError) {
        let everyService = AccessQuestion(.read, .service, .all)
        for check in checks where !check.aliasNode.isEmpty {
            try request.require(.read(.node, check.aliasNode))
            if check.aliasService.isEmpty { continue }
            var need = everyService
            if !request.caller.permits(everyService),
                let found = try? await self.cluster.view(
                    of: .node(named: check.aliasNode), timeout: self.settings.readTimeout),
                let service = found.view.registry.instance(check.aliasService, onNode: check.aliasNode)
            {
                need = .read(.service, service.name)
            }
            try request.require(need)
        }
    }
}

extension AgentRequest {
    /// The checks that the request defines.
    fileprivate var checks: [CheckDefinition] {
        switch self {
        case .putService(let service, _, _): service.checks + service.sidecar.flatMap(\.checks)
        case .putCheck(let check, _): [check]
        case .removeService, .removeCheck, .maintainService, .maintainNode, .removeConfiguredServices,
            .removeConfiguredChecks, .removeOverdueService:
            []
        }
    }
}
