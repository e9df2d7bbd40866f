import AccessPolicy
import ClusterAPI
import DNSCodec
import FoundationEssentials
import Logging
import Protocol
import Registry
import Synchronization
import Threads
import Units

extension DNSServer {
    /// One packet on its way to a response.
    private struct Job: Sendable {
        let packet: [UInt8]
        let overTCP: Bool
        let rules: DNSRules
        var asker: DNSAsker

        var responder: DNSResponder { self.rules.responder }
        var failure: [UInt8] { self.responder.failure(packet: self.packet, overTCP: self.overTCP) }
    }

    /// Answers one packet. Returns empty bytes if it must not be answered. A server also uses this for packets that its
    /// agents forward.
    /// - Parameters:
    ///   - client: the client's address, 4 or 16 bytes. Empty if it is unknown.
    ///   - agent: the node that received the question. Nil means this one.
    ///   - token: that node's token for questions. Nil means this node's.
    ///   - settings: that node's encoded settings. Empty means this node's.
    ///   - datacenter: the one that has forwarded the question. Nil for this one.
    public func answer(
        packet: [UInt8], overTCP: Bool, client: [UInt8] = [], from agent: String? = nil, token: String? = nil,
        settings: [UInt8] = [], datacenter: String? = nil
    ) async -> [UInt8] {
        let began = SystemClock.now()
        defer { self.times.add(since: began, until: SystemClock.now()) }
        var job = Job(
            packet: packet, overTCP: overTCP, rules: self.rules(for: settings),
            asker: DNSAsker(agent: agent ?? self.cluster.identity.nodeName, address: client))
        if let datacenter {
            guard job.responder.crossesLinks(packet) else { return job.failure }
            job.asker.far = FarFindings(origin: datacenter)
        }
        do {
            job.asker.token = token.map { self.callers.forwarded($0) } ?? self.token()
            // These need no caller. An agent may need its recursors to find its first server.
            if job.rules.recursors != nil, case .elsewhere(let forwarder) = self.cluster.answerer,
                let query = job.responder.question(in: packet),
                job.responder.settings.zone(of: query.questions[0].name) == nil
            {
                return try await self.answer(foreign: query, job, through: forwarder)
            }
            job.asker.callers = self.callers
            job.asker.caller = try await self.caller(job.asker.token)
            if self.audit != nil, !job.asker.caller.seesCatalog { job.asker.hidden = HiddenRows() }
            let answer =
                switch self.cluster.answerer {
                case .here(let server): try await self.answer(job, by: server)
                case .elsewhere(let forwarder): try await self.answerFromView(job, or: forwarder)
                }
            if job.asker.hidden?.areSome ?? false {
                self.auditRefusal(job.responder.question(in: packet), answer, job.asker, from: agent)
            }
            return answer
        } catch {
            self.logger.debug("a DNS query could not be answered", metadata: ["error": "\(error)"])
            return job.failure
        }
    }

    private func rules(for settings: [UInt8]) -> DNSRules {
        if let rules = self.known.withLock({ $0.rules(for: settings) }) { return rules }
        let own: DNSRules = self.known.withLock { $0.own }
        do {
            let rules = try DNSRules(ofAgent: settings, at: own)
            self.known.withLock { $0.keep(rules, madeAt: own) }
            return rules
        } catch {
            self.logger.log(
                level: self.settingsWarnings.isDue() ? .warning : .debug,
                "the DNS settings of an agent can't be read: this server uses its own for that agent",
                metadata: ["error": "\(error)"])
            return own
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

    private func begin(_ job: Job, _ view: ReadView) -> DNSResponder.PartialAnswer {
        job.responder.begin(
            packet: job.packet, overTCP: job.overTCP, view: view, asker: job.asker, seed: self.seed(),
            wallTime: self.wallTime())
    }

    // MARK: - At a server

    private func answer(_ job: Job, by server: any ServerAPI) async throws(ClusterError) -> [UInt8] {
        var job: Job = job
        (job.asker.server, job.asker.hasWholeState) = (server, true)
        job.asker.oldest = job.rules.allowsStale ? job.rules.maximumStaleness : nil
        let view: ReadView = try await self.view(of: server, by: job.rules)
        var beginning = self.begin(job, view)
        // A CNAME's target may be in another datacenter. If that can't be reached, the draft stays as it is.
        for _ in 0...ResponderWork.maximumDepth {
            guard case .draft(let draft) = beginning, let need = draft.need else { break }
            if case .response(let datacenter) = need {
                return try await self.forward(job, to: datacenter, from: server)
            }
            guard let found = await self.find(need, for: job.asker, at: server) else { break }
            job.asker.far = found
            beginning = self.begin(job, view)
        }
        if case .draft(let draft) = beginning, let service = draft.unaddressed {
            try await self.assignVirtualAddress(to: service, at: server)
            beginning = self.begin(job, try await server.view(.default, timeout: self.listener.viewTimeout))
        }
        switch beginning {
        case .answer(let bytes): return bytes
        case .draft(let draft):
            guard job.rules.recursors != nil else { return job.responder.finish(draft) }
            return draft.isForeign ? await self.recurse(draft.query, job) : await self.complete(draft, job)
        }
    }

    private func view(of server: any ServerAPI, by rules: DNSRules) async throws(ClusterError) -> ReadView {
        if rules.allowsStale {
            let view = try await server.view(.stale, timeout: self.listener.viewTimeout)
            if view.lastContact <= rules.maximumStaleness { return view }
        }
        return try await server.view(.default, timeout: self.listener.viewTimeout)
    }

    private func find(_ need: FarNeed, for asker: DNSAsker, at server: any ServerAPI) async -> FarFindings? {
        var found: FarFindings = asker.far ?? FarFindings()
        switch need {
        case .rows(let topic, let datacenter):
            var view: ReadView?
            if let oldest = asker.oldest, server.offersView(of: topic.at(datacenter), to: asker.caller.at(datacenter)) {
                do throws(ClusterError) {
                    let last: ReadView = try await server.view(
                        of: topic.at(datacenter), timeout: self.listener.viewTimeout
                    ).view
                    if last.lastContact <= oldest { view = last }
                } catch {
                    guard error == .tooManyViews else { return nil }
                }
            }
            if view == nil { view = try? await server.catalog(of: datacenter).confirmedView(of: topic) }
            guard let view else { return nil }
            if Place.peer(of: datacenter) != nil, view.isSilent(beyond: asker.oldest) { return nil }
            found.rows.append((topic.at(datacenter), view))
        case .failover(let name, let service, let caller):
            found.failovers[name] = await QueryFailover(
                service, for: caller, at: server, asker.oldest == nil ? .consistent : .stale, oldest: asker.oldest)
        case .response: return nil
        }
        return found
    }

    private func forward(_ job: Job, to datacenter: String, from server: any ServerAPI) async throws(ClusterError)
        -> [UInt8]
    {
        var question = PeerDNSRequest()
        (question.packet, question.tcp, question.settings) = (Data(job.packet), job.overTCP, Data(job.rules.encoded))
        var token: String = job.asker.token.isEmpty ? self.callers.slots.current.standard.exposed : job.asker.token
        // Only a global token leaves this datacenter.
        if self.callers.isEnabled {
            let accessor: String = self.callers.known(token)?.accessor ?? ""
            if server.currentView?.reading({ $0.accessToken(accessor).value?.isLocal }) != false { token = "" }
        }
        return await self.complete(try await server.catalog(of: datacenter).answer(question, token: token), job)
    }

    // MARK: - At a client agent

    private static let noRows = ReadView(registry: Registry(), lastContact: .zero, knownLeader: false)

    /// A client agent asks its recursors about names outside our domains. For a reverse lookup, it asks the server first.
    private func answer(foreign query: DNSMessage, _ job: Job, through forwarder: any RequestForwarder)
        async throws(ClusterError) -> [UInt8]
    {
        if case .address? = ReverseName(query.questions[0].name) {
            let answer = try await self.forward(job, through: forwarder)
            if DNSMessage.header(of: answer)?.responseCode == .noError { return answer }
        }
        return await self.recurse(query, job)
    }

    /// The server answers by this node's settings, and this node's recursors add the addresses of other hosts.
    private func forward(_ job: Job, through forwarder: any RequestForwarder) async throws(ClusterError) -> [UInt8] {
        let query: DNSMessage? = job.responder.question(in: job.packet)
        // A name outside this node's domains may be in one of the server's.
        let isOurs: Bool =
            query?.questions.contains { job.responder.settings.zone(of: $0.name) != nil || ReverseName($0.name) != nil }
            == true
        let answer: [UInt8] = try await forwarder.forward(
            dns: job.packet, overTCP: job.overTCP, client: job.asker.address, token: job.asker.token,
            settings: isOurs ? job.rules.encoded : [])
        return await self.complete(answer, job)
    }

    private func complete(_ answer: [UInt8], _ job: Job) async -> [UInt8] {
        guard job.rules.recursors != nil, let query = job.responder.question(in: job.packet),
            let draft = job.responder.draft(completing: answer, to: query, overTCP: job.overTCP)
        else { return answer }
        return await self.complete(draft, job)
    }

    /// Answers from a view if possible. The server answers questions that need several views or a newer one. If no
    /// server can be reached, the view's answer is better than none.
    private func answerFromView(_ job: Job, or forwarder: any RequestForwarder) async throws(ClusterError) -> [UInt8] {
        guard job.rules.allowsStale, let topic = job.responder.topic(of: job.packet),
            topic.datacenter.map(self.knows(place:)) ?? true
        else {
            return try await self.forwardOrRepeat(job, through: forwarder)
        }
        guard self.cluster.offersView(of: topic, to: job.asker.caller.at(topic.datacenter)),
            var view = try? await self.cluster.view(of: topic, timeout: self.listener.viewTimeout).view
        else { return try await self.answerWithoutView(of: topic, job, through: forwarder) }
        if view.lastContact > job.rules.maximumStaleness { return try await self.forward(job, through: forwarder) }
        if !view.knownLeader, let rows = await self.ownRows(topic, view.registry) {
            view = ReadView(registry: rows, lastContact: view.lastContact, knownLeader: false)
        }
        var job: Job = job
        if topic.datacenter != nil {
            // An alias to a name of this datacenter must not find the far rows.
            (job.asker.far, view) = (FarFindings(rows: [(topic, view)]), Self.noRows)
        }
        guard case .draft(let draft) = self.begin(job, view) else {
            return try await self.forward(job, through: forwarder)
        }
        if job.rules.recursors != nil, !draft.hasFollowed { return await self.complete(draft, job) }
        if draft.hasFollowed || !draft.aliases.isEmpty || !draft.hosts.isEmpty,
            let answer = try? await self.forward(job, through: forwarder)
        {
            return answer
        }
        return job.responder.finish(draft)
    }

    /// Asks a server. If that fails or is slow for a prepared query of another datacenter, its last answer is better than none.
    private func forwardOrRepeat(_ job: Job, through forwarder: any RequestForwarder) async throws(ClusterError)
        -> [UInt8]
    {
        guard job.rules.allowsStale, let (query, name, isFar) = job.responder.preparedQuery(in: job.packet) else {
            return try await self.forward(job, through: forwarder)
        }
        if !isFar { return try await self.answer(query: name, job, through: forwarder) }
        let (question, asked): (DNSQuestion, Instant) = (query.questions[0], SystemClock.now())
        let ask: @Sendable () async throws(ClusterError) -> [UInt8] = { () throws(ClusterError) in
            let answer: [UInt8] = try await self.forward(job, through: forwarder)
            if let code = DNSMessage.header(of: answer)?.responseCode, code != .serverFailure {
                self.lastQueries.keep(answer, to: question, for: job.asker.caller, asked: asked)
            }
            return answer
        }
        func last(notOlderThan age: Nanoseconds) -> [UInt8]? {
            self.lastQueries.answer(
                to: question, for: job.asker.caller, oldest: min(age, job.rules.maximumStaleness), at: SystemClock.now()
            ).map { job.responder.repeating($0, to: query, overTCP: job.overTCP) }
        }
        if let recent = last(notOlderThan: .seconds(60)) {
            // The task outlasts the wait, so that a slow server still renews the last answer. The link bounds its calls, in
            // number and in time.
            let renewal: Task<[UInt8]?, Never> = Task {
                do throws(ClusterError) { return try await ask() } catch {
                    self.logger.debug("a DNS query gets its last answer again", metadata: ["error": "\(error)"])
                    return nil
                }
            }
            if case let answer?? = await within(LocalQuery.patience, { await renewal.value }) { return answer }
            return recent
        }
        do throws(ClusterError) {
            return try await ask()
        } catch {
            guard let answer = last(notOlderThan: job.rules.maximumStaleness) else { throw error }
            return answer
        }
    }

    /// A server executes the query. This agent does if the server is silent. It also does without a leader, because only it then knows
    /// the state of its own instances.
    private func answer(query name: String, _ job: Job, through forwarder: any RequestForwarder)
        async throws(ClusterError) -> [UInt8]
    {
        var found: LocalQuery? = await self.localQuery(name, job)
        if found?.view.knownLeader == true {
            let ask: @Sendable () async -> [UInt8]? = { try? await self.forward(job, through: forwarder) }
            if case let answer?? = await within(LocalQuery.patience, ask) { return answer }
            found = await self.localQuery(name, job)
        }
        if let found, let draft = self.draft(of: found, name, job), !draft.hasFollowed {
            return await self.complete(draft, job)
        }
        do throws(ClusterError) {
            return try await self.forward(job, through: forwarder)
        } catch {
            guard let found = await self.localQuery(name, job, isAway: true),
                let draft = self.draft(of: found, name, job)
            else {
                throw error
            }
            return await self.complete(draft, job)
        }
    }

    private func localQuery(_ name: String, _ job: Job, isAway: Bool = false) async -> LocalQuery? {
        await LocalQuery(
            named: name, for: job.asker.caller, at: self.cluster, oldest: job.rules.maximumStaleness,
            now: UInt64(self.wallTime()), timeout: self.listener.viewTimeout, isAway: isAway, ownRows: self.ownRows)
    }

    /// Nil if the rows of another place are missing.
    private func draft(of found: LocalQuery, _ name: String, _ job: Job) -> DNSDraft? {
        var job: Job = job
        job.asker.local = (name, found)
        guard case .draft(let draft) = self.begin(job, found.view) else { return nil }
        return draft.response.responseCode == .serverFailure ? nil : draft
    }

    private func knows(place: String) -> Bool {
        Place.peer(of: place).map { self.cluster.peerNames.contains($0) } ?? self.cluster.isLinked(to: place)
    }

    /// Asks a server. If none can answer, this node's own registrations do. They can't show that a name does not exist.
    private func answerWithoutView(of topic: ViewTopic, _ job: Job, through forwarder: any RequestForwarder)
        async throws(ClusterError) -> [UInt8]
    {
        do throws(ClusterError) {
            return try await self.forward(job, through: forwarder)
        } catch {
            switch error {
            case .noServers, .noLeader, .notAccepted, .unavailable: break
            default: throw error
            }
            guard let rows = await self.ownRows(topic, nil),
                case .draft(let draft) = self.begin(
                    job, ReadView(registry: rows, lastContact: .zero, knownLeader: false)),
                draft.response.responseCode == .noError
            else { throw error }
            return await self.complete(draft, job)
        }
    }

    // MARK: - Recursors

    private func recurse(_ query: DNSMessage, _ job: Job) async -> [UInt8] {
        let limit = job.overTCP ? 65_535 : job.responder.datagramLimit(query)
        return await job.rules.recursors?.ask(query, overTCP: job.overTCP, for: job.asker.address)?.packet(limit: limit)
            ?? job.failure
    }

    /// Adds the addresses that recursors know for names outside our domains.
    private func complete(_ draft: DNSDraft, _ job: Job) async -> [UInt8] {
        guard let recursors = job.rules.recursors else { return job.responder.finish(draft) }
        var draft = draft
        let type = draft.query.questions[0].type
        for name in draft.aliases {
            draft.response.answers += await recursors.addresses(of: name, type: type, for: job.asker.address)
        }
        for name in draft.hosts {
            draft.response.additional += await recursors.addresses(of: name, type: type, for: job.asker.address)
        }
        return job.responder.finish(draft)
    }
}
