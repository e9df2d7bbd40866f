import AccessPolicy
import Authentication
import ClusterAPI
import PreparedQueries
import Protocol
import Registry
import Units

extension HTTPAPI {
    /// Finds out who sends the request, and whether they may use the route at all.
    /// - Returns: false if a server must be asked who the caller is.
    func authorize(_ request: inout APIRequest, to route: Route) throws(APIError) -> Bool {
        let question: AccessQuestion
        switch route.needs {
        case .free, .agents: return true
        case .byContent:
            guard self.setCaller(of: &request, route) else { return false }
            self.noteListed(request, route)
            return true
        case .single(let action, let resource): question = .init(action, resource, .single)
        case .named(let action, let resource): question = .init(action, resource, .named(ByteKey(Array(request.rest))))
        case .here(let action, let resource):
            question = .init(action, resource, .named(ByteKey(self.cluster.identity.nodeName)))
        }
        guard self.setCaller(of: &request, route) else { return false }
        try request.require(request.readsPeer && !request.caller.seesCatalog ? Caller.importNeed : question)
        self.noteListed(request, route)
        return true
    }

    /// The value of the header `X-Consul-Default-Acl-Policy`. A client agent has that of the servers.
    public var defaultPolicy: String {
        guard let mode = self.callers.modeOfServers else { return self.settings.defaultPolicy }
        return mode == .deny ? "deny" : "allow"
    }

    /// An agent can be used before its servers exist. This opens only what is its own.
    private func callerBeforeServers(_ route: Route) -> Caller? {
        route.subject == .agent && route.isLocal && self.callers.awaitsFirstServer ? .everybody : nil
    }

    private func setCaller(of request: inout APIRequest, _ route: Route) -> Bool {
        guard let caller = request.identified ?? self.callers.known(request.token) ?? self.callerBeforeServers(route)
        else { return false }
        request.caller = caller
        request.uses = self.uses.map { .passUnretained($0) }
        if request.readsFarView { request.takeFarRights() }
        // A request that waits is identified again.
        request.identified = nil
        return true
    }

    /// Asks for the rights of a token that this process does not know yet.
    public func identify(_ request: APIRequest) async throws(APIError) -> Caller {
        try await self.identify(request.token, from: request.tokenSender)
    }

    public func identify(_ token: String, from sender: TokenSender) async throws(APIError) -> Caller {
        do throws(CallerFailure) {
            return try await self.callers.find(token, from: sender)
        } catch {
            switch error {
            case .refused(let refusal): throw APIError(refusal)
            case .unreachable(let error): throw APIError(error)
            }
        }
    }

    /// A prepared query with its own token shows what that token may see, and else what the request's caller may see.
    public func caller(of query: PreparedQuery, _ request: APIRequest) async throws(APIError) -> Caller {
        if query.token.isEmpty || !self.callers.isEnabled { return request.caller }
        // The client has not sent this token.
        let token = query.opened(try self.server.tokenSecrets).token
        return try await self.identify(token, from: TokenSender(address: "", agent: request.tokenSender.agent))
    }

    /// False if the caller must be looked up again.
    func hasSameRights(_ request: APIRequest) -> Bool {
        request.caller.isUnlimited || self.callers.known(request.token) === (request.homeCaller ?? request.caller)
    }

    /// For a write whose rights depend on stored rows, so that the leader checks them again.
    public func author(of request: APIRequest) -> WriteAuthor? {
        request.caller.isUnlimited ? nil : self.callers.author(request.caller, token: request.token)
    }

    /// Checks whether the caller may do what the command does. All writes of handlers pass here.
    /// - Returns: false if this server has no state yet that could decide it, or if only the newest state can.
    func check(_ command: LogCommand, _ request: APIRequest) throws(APIError) -> Bool {
        if request.isUnasked { return true }
        if request.caller.needsNewestState(for: command) { return false }
        guard let view = try self.server.currentView else { return request.caller.isUnlimited }
        try self.check(command, request, in: view)
        return true
    }

    private func check(_ command: LogCommand, _ request: APIRequest, in view: ReadView) throws(APIError) {
        try view.reading { registry throws(APIError) in
            try request.requireRights(for: command, in: registry)
            // A closure for `note` would copy the registry.
            if self.uses == nil { return }
            for question in AccessNeeds.of(command, in: registry) { request.note(question) }
        }
    }

    /// Waits for the state if this server has just started and may not show it yet, as its writes wait for the leader.
    /// - Returns: the result of a command that needs no write permission. It must not be proposed, or anybody could fill the log.
    @discardableResult
    func checkWhenReady(_ command: LogCommand, _ request: APIRequest) async throws(APIError) -> LogResult? {
        if try self.check(command, request) { return nil }
        let server = try self.server
        let view: ReadView
        do throws(ClusterError) {
            view = try await server.view(.default, timeout: self.settings.writeTimeout)
        } catch {
            throw APIError(error)
        }
        try self.check(command, request, in: view)
        if view.reading({ command.needsWritePermission(in: $0) }) { return nil }
        return try self.resultWithoutLog(of: command, request, in: view.registry)
    }

    /// A command that changes nothing is a read. It is linearizable if the state is.
    private func resultWithoutLog(
        of command: LogCommand, _ request: APIRequest, in registry: Registry
    ) throws(APIError) -> LogResult? {
        // An earlier attempt of such a caller may still be under way. Only the log keeps it from being applied later.
        if case .register(let register)? = command.kind, request.caller.permits(.write(.node, register.node.name)) {
            return nil
        }
        var envelope = LogEnvelope()
        envelope.command = request.caller.confined(command)
        // An earlier attempt may have changed something. Its result counts then.
        if let number = request.number { (envelope.client, envelope.sequence) = (number.client, number.sequence) }
        guard let result = registry.resultWithoutChange(of: envelope, showing: { $0.isVisible(to: request.caller) })
        else { return nil }
        request.auditNote?.begin(envelope.command)
        return try Self.outcome(of: .success(result), request.auditNote).get()
    }
}

extension APIRequest {
    public func require(_ question: AccessQuestion) throws(APIError) {
        do throws(AccessRefusal) { try self.caller.require(question) } catch { throw APIError(error) }
        self.note(question)
    }

    fileprivate func requireRights(for command: LogCommand, in registry: Registry) throws(APIError) {
        do throws(AccessRefusal) {
            try self.caller.requireRights(for: command, in: registry)
        } catch {
            throw APIError(error)
        }
    }
}

extension APIError {
    public init(_ refusal: AccessRefusal) {
        if refusal == .tooManyUnknownTokens {
            self.init(429, refusal.text, retryAfter: 1)
        } else {
            self.init(403, refusal.text)
        }
    }
}
