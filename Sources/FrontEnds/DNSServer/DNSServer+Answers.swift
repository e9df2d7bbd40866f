import AccessPolicy
import ClusterAPI
import DNSCodec
import Logging
import Registry
import Units

extension DNSServer {
    /// Answers one packet. Returns empty bytes if it must not be answered. A server also uses this for packets that its
    /// agents forward.
    /// - Parameters:
    ///   - client: the client's address, 4 or 16 bytes. Empty if it is unknown.
    ///   - agent: the node that received the question. Nil means this one.
    ///   - token: that node's token for questions. Nil means this node's.
    public func answer(
        packet: [UInt8], overTCP: Bool, client: [UInt8] = [], from agent: String? = nil, token: String? = nil
    ) async -> [UInt8] {
        let began = SystemClock.now()
        defer { self.times.add(since: began, until: SystemClock.now()) }
        do {
            var asker = DNSAsker(agent: agent ?? self.cluster.identity.nodeName, address: client)
            asker.token = token.map { self.callers.forwarded($0) } ?? self.token()
            // These need no caller. An agent may need its recursors to find its first server.
            if self.recursors != nil, case .elsewhere(let forwarder) = self.cluster.answerer,
                let query = self.responder.question(in: packet),
                self.responder.settings.zone(of: query.questions[0].name) == nil
            {
                return try await self.answer(foreign: query, packet, overTCP: overTCP, asker, through: forwarder)
            }
            asker.callers = self.callers
            asker.caller = try await self.caller(asker.token)
            if self.audit != nil, !asker.caller.seesCatalog { asker.hidden = HiddenRows() }
            let answer =
                switch self.cluster.answerer {
                case .here(let server): try await self.answer(packet, overTCP: overTCP, asker, by: server)
                case .elsewhere(let forwarder):
                    try await self.answerFromView(packet, overTCP: overTCP, asker, or: forwarder)
                }
            if asker.hidden?.areSome ?? false { self.auditRefusal(packet, answer, asker, from: agent) }
            return answer
        } catch {
            self.logger.debug("a DNS question could not be answered", metadata: ["error": "\(error)"])
            return self.responder.failure(packet: packet, overTCP: overTCP)
        }
    }

    /// With an unknown token, the answer contains what everybody may see.
    private func caller(_ token: String) async throws(CallerFailure) -> Caller {
        if let caller = self.callers.known(token) { return caller }
        do throws(CallerFailure) {
            return try await self.callers.findSoon(token)
        } catch .refused where !token.isEmpty {
            return try await self.callers.findSoon("")
        }
    }

    /// A server answers from its own state.
    private func answer(
        _ packet: [UInt8], overTCP: Bool, _ asker: DNSAsker, by server: any ServerAPI
    ) async throws(ClusterError) -> [UInt8] {
        var asker = asker
        asker.server = server
        var beginning = self.begin(packet, overTCP: overTCP, asker, try await self.view(of: server))
        if case .draft(let draft) = beginning, let service = draft.unaddressed {
            try await self.assignVirtualAddress(to: service, at: server)
            let view = try await server.view(.default, timeout: self.listener.viewTimeout)
            beginning = self.begin(packet, overTCP: overTCP, asker, view)
        }
        switch beginning {
        case .answer(let bytes): return bytes
        case .draft(let draft):
            guard let recursors = self.recursors else { return self.responder.finish(draft) }
            if draft.isForeign { return await self.recurse(draft.query, overTCP: overTCP, packet: packet) }
            return self.responder.finish(await self.complete(draft, recursors))
        }
    }

    private func begin(
        _ packet: [UInt8], overTCP: Bool, _ asker: DNSAsker, _ view: ReadView
    ) -> DNSResponder.PartialAnswer {
        var asker: DNSAsker = asker
        asker.hasWholeState = true
        return self.responder.begin(
            packet: packet, overTCP: overTCP, view: view, asker: asker, seed: self.seed(), wallTime: self.wallTime())
    }

    private func view(of server: any ServerAPI) async throws(ClusterError) -> ReadView {
        if self.listener.allowsStale {
            let view = try await server.view(.stale, timeout: self.listener.viewTimeout)
            if view.lastContact <= self.listener.maximumStaleness { return view }
        }
        return try await server.view(.default, timeout: self.listener.viewTimeout)
    }

    /// A client agent asks its recursors about names outside our domains. For a reverse lookup, it asks the server first.
    private func answer(
        foreign query: DNSMessage, _ packet: [UInt8], overTCP: Bool, _ asker: DNSAsker,
        through forwarder: any RequestForwarder
    ) async throws(ClusterError) -> [UInt8] {
        if ReverseName(query.questions[0].name) != nil {
            let answer = try await forwarder.forward(
                dns: packet, overTCP: overTCP, client: asker.address, token: asker.token)
            if let header = DNSMessage.header(of: answer), header.responseCode == .noError,
                (try? DNSMessage(decoding: answer))?.answers.isEmpty == false
            {
                return answer
            }
        }
        return await self.recurse(query, overTCP: overTCP, packet: packet)
    }

    /// Answers from a view if possible. The server answers questions that need several views or a newer one. If no
    /// server can be reached, the view's answer is better than none.
    private func answerFromView(
        _ packet: [UInt8], overTCP: Bool, _ asker: DNSAsker, or forwarder: any RequestForwarder
    ) async throws(ClusterError) -> [UInt8] {
        guard self.listener.allowsStale, let topic = self.responder.topic(of: packet) else {
            return try await forwarder.forward(
                dns: packet, overTCP: overTCP, client: asker.address, token: asker.token)
        }
        guard self.cluster.offersView(of: topic, to: asker.caller),
            var view = try? await self.cluster.view(of: topic, timeout: self.listener.viewTimeout).view
        else {
            return try await self.answerWithoutView(of: topic, packet, overTCP: overTCP, asker, through: forwarder)
        }
        if view.lastContact > self.listener.maximumStaleness {
            return try await forwarder.forward(
                dns: packet, overTCP: overTCP, client: asker.address, token: asker.token)
        }
        if !view.knownLeader, let rows = await self.ownRows(topic, view.registry) {
            view = ReadView(registry: rows, lastContact: view.lastContact, knownLeader: false)
        }
        let beginning = self.responder.begin(
            packet: packet, overTCP: overTCP, view: view, asker: asker,
            seed: self.seed(), wallTime: self.wallTime())
        guard case .draft(let draft) = beginning else {
            return try await forwarder.forward(
                dns: packet, overTCP: overTCP, client: asker.address, token: asker.token)
        }
        if let recursors = self.recursors, !draft.hasFollowed {
            return self.responder.finish(await self.complete(draft, recursors))
        }
        if draft.hasFollowed || !draft.aliases.isEmpty || !draft.hosts.isEmpty {
            if let answer = try? await forwarder.forward(
                dns: packet, overTCP: overTCP, client: asker.address, token: asker.token)
            {
                return answer
            }
        }
        return self.responder.finish(draft)
    }

    /// Asks a server. If none can answer, this node's own registrations do. They can't show that a name does not exist.
    private func answerWithoutView(
        of topic: ViewTopic, _ packet: [UInt8], overTCP: Bool, _ asker: DNSAsker,
        through forwarder: any RequestForwarder
    ) async throws(ClusterError) -> [UInt8] {
        do throws(ClusterError) {
            return try await forwarder.forward(dns: packet, overTCP: overTCP, client: asker.address, token: asker.token)
        } catch {
            switch error {
            case .noServers, .noLeader, .notAccepted: break
            default: throw error
            }
            guard let rows = await self.ownRows(topic, nil),
                case .draft(let draft) = self.responder.begin(
                    packet: packet, overTCP: overTCP,
                    view: ReadView(registry: rows, lastContact: .zero, knownLeader: false),
                    asker: asker, seed: self.seed(), wallTime: self.wallTime()),
                draft.response.responseCode == .noError
            else { throw error }
            guard let recursors = self.recursors else { return self.responder.finish(draft) }
            return self.responder.finish(await self.complete(draft, recursors))
        }
    }

    private func recurse(_ query: DNSMessage, overTCP: Bool, packet: [UInt8]) async -> [UInt8] {
        let limit = overTCP ? 65_535 : self.responder.datagramLimit(query)
        let answer = await self.recursors?.ask(query, overTCP: overTCP)
        return answer?.packet(limit: limit) ?? self.responder.failure(packet: packet, overTCP: overTCP)
    }

    /// Adds the addresses that recursors know for names outside our domains.
    private func complete(_ draft: DNSDraft, _ recursors: Recursors) async -> DNSDraft {
        var draft = draft
        let type = draft.query.questions[0].type
        for name in draft.aliases {
            draft.response.answers += await recursors.addresses(of: name, type: type)
        }
        for name in draft.hosts {
            draft.response.additional += await recursors.addresses(of: name, type: type)
        }
        return draft
    }
}
