import ClusterAPI
import Fairness
import Forwarding
import FoundationEssentials
import NIOCore
import Protocol
import Threads
import Units

// Converts requests and responses to and from the messages between nodes. `Forwarding` has the state of that protocol.
extension HTTPAPI {
    /// Answers a request that an agent forwarded, with the same routes. Cancelling the task ends everything that it waits for.
    /// - Parameter origin: the agent's node name from its certificate. Routes that concern only this process are then
    ///   refused. Nil for requests from within this process, whose header contains the node's name.
    public func respond(to peer: PeerHTTPRequest, origin: String? = nil) async -> PeerHTTPResponse {
        await self.respond(to: peer, origin: origin, isLink: false)
    }

    func respond(to peer: PeerHTTPRequest, origin: String?, isLink: Bool) async -> PeerHTTPResponse {
        if let origin, let part = await self.heldAnswers.answer(peer, from: origin) {
            return self.encode(fitting: APIResponse(status: part.status, body: part.body))
        }
        switch self.request(peer, origin: origin, isLink: isLink) {
        case .failure(let error): return self.encode(fitting: error.response)
        case .success(let request):
            if isLink, let refusal = self.refusal(ofFar: request) { return self.encode(fitting: refusal.response) }
            if let refusal = self.refuseTooLarge(request) { return self.encode(fitting: refusal) }
            let known: String? = peer.last(ForwardedHeader.body)
            return await self.respondInTurn(to: request) { await self.encode($0, to: request, knownBody: known) }
        }
    }

    private func encode(_ response: APIResponse, to request: APIRequest, knownBody: String?) async -> PeerHTTPResponse {
        var response: APIResponse = self.describeRefusal(request, response)
        if !request.isFromAgent { (response.isNotPlaced, response.lacksMemory) = (false, false) }
        response.nameBody(known: knownBody, for: request)
        guard request.isFromAgent else { return self.encode(fitting: await response.collected()) }
        return await self.encode(collecting: response, for: request)
    }

    /// Does the same without a task, for quick requests. `reply` is called once on `loop`. Returns false if nothing was done.
    public func respondOnLoop(
        to peer: PeerHTTPRequest, origin: String, _ loop: any EventLoop,
        _ reply: @escaping @Sendable (PeerHTTPResponse) -> Void
    ) -> Bool {
        guard self.routes.mayAnswerOnLoop(isGet: false, target: peer.target),
            case .success(var request) = self.request(peer, origin: origin), request.isQuick,
            // The server adds the header with an agent's proven id only on the general path. An agent's own must not count.
            request.originID.isEmpty, self.refuseTooLarge(request) == nil
        else { return false }
        return self.respondOnLoop(to: &request, loop) { [request, headers = peer.headers] in
            var response: APIResponse = self.describeRefusal(request, $0)
            if response.cached != nil {
                response.nameBody(known: headers.last { $0.name == ForwardedHeader.body }?.value, for: request)
            }
            reply(self.encode(response, for: request))
        }
    }

    private func request(_ peer: PeerHTTPRequest, origin: String?, isLink: Bool = false) -> Result<APIRequest, APIError>
    {
        let target: RequestTarget
        do throws(RequestTarget.Malformed) {
            target = try RequestTarget(peer.target)
        } catch {
            return .failure(APIError(error == .path ? 400 : 500, ""))
        }
        let headers = RequestHeaders(peer.headers.lazy.map { (name: $0.name, value: $0.value) })
        let agent = ForwardingAgent(of: peer, origin: origin, isLink: isLink, hasQuery: !target.query.isEmpty)
        let token = headers.token(unlessIn: target.query)
        let received: ReceivedRequest
        do throws(APIError) {
            received = try ReceivedRequest(
                APIMethod(peer.method), peer.target, target, headers, at: self,
                token: agent.isAgent ? self.callers.forwarded(token) : token,
                client: ClientInfo(address: peer.last(ForwardedHeader.client) ?? ""), agent: agent,
                bodySize: peer.body.count)
        } catch {
            return .failure(error)
        }
        var request = APIRequest(received, body: ByteBuffer(peer.body))
        request.number = RequestNumber(peer)
        if request.route?.body == .stream { request.stream = BodyStream(whole: request.body) }
        return .success(request)
    }

    /// For direct requests, the connection enforces these limits while it reads.
    private func refuseTooLarge(_ request: APIRequest) -> APIResponse? {
        let (size, kind) = (request.body.readableBytes, request.route?.body ?? .other)
        guard kind == .value || kind == .transaction, size > self.limit(of: kind) else { return nil }
        return .text(413, self.tooLarge(size, for: kind))
    }

    private func encode(collecting response: APIResponse, for request: APIRequest) async -> PeerHTTPResponse {
        var response = response
        var most: Int = self.settings.maximumForwardedBody.rawValue
        // The stream may come over a slow link.
        if request.received.agent.takesParts { most = min(most, 2 * HeldAnswers.partSize) }
        do {
            while let stream = response.stream, response.body.readableBytes <= most {
                if var piece = try await stream.next() {
                    response.body.writeBuffer(&piece)
                } else {
                    response.stream = nil
                }
            }
        } catch {
            return self.encode(fitting: .text(500, "reading the response failed: \(error)"))
        }
        return self.encode(response, for: request)
    }

    private func encode(_ response: APIResponse, for request: APIRequest) -> PeerHTTPResponse {
        // A large message holds up all others on its connection. But an agent can keep only a whole list for its next request.
        let size: Int = response.body.readableBytes
        let prefersParts: Bool =
            size > 2 * HeldAnswers.partSize && request.received.agent.takesParts && response.cached == nil
        if !prefersParts, size <= self.settings.maximumForwardedBody.rawValue {
            return self.encode(fitting: response)
        }
        let response: APIResponse = self.reserving(response, of: request)
        if response.body.readableBytes > Self.unreservedBytes || response.status < 400 {
            return self.hold(response, for: request)
        }
        return self.encode(fitting: response)
    }

    private func hold(_ response: APIResponse, for request: APIRequest) -> PeerHTTPResponse {
        let id: String = randomUUID(self.surroundings)
        self.heldAnswers.hold(
            response.body, then: response.stream, response.reservation, as: id, for: request.received.agent)
        var notice: APIResponse = response
        (notice.status, notice.stream) = (413, nil)
        notice.body = ByteBuffer(string: "the response is too large for one message: fetch it in parts")
        notice.headers.removeAll { $0.name == ForwardedHeader.body }
        return self.encode(fitting: notice.with(ForwardedHeader.parts, "\(response.status) \(id)"))
    }

    private func encode(fitting response: APIResponse) -> PeerHTTPResponse {
        var peer = PeerHTTPResponse()
        peer.status = UInt32(response.status)
        peer.headers.reserveCapacity(8)
        peer.body = response.body.withUnsafeReadableBytes { Data(copying: $0) }
        response.eachHeader(defaultPolicy: self.defaultPolicy) { constant, name, value in
            var header = PeerHeader()
            header.name = constant?.description ?? name
            header.value = value
            peer.headers.append(header)
        }
        if response.isNotPlaced { peer.headers.append(.init(ForwardedHeader.notPlaced, "true")) }
        if response.lacksMemory { peer.headers.append(.init(ForwardedHeader.lacksMemory, "true")) }
        if let audited = response.audited { peer.headers.append(.init(ForwardedHeader.audit, audited.text)) }
        return peer
    }

    private func passedOn(_ request: APIRequest, body: ByteBuffer) -> PeerHTTPRequest {
        var peer = PeerHTTPRequest()
        peer.method = request.method.name
        peer.target = request.forwardedTarget
        peer.body = body.withUnsafeReadableBytes { Data(copying: $0) }
        peer.headers = [PeerHeader(ForwardedHeader.origin, self.cluster.identity.nodeName)]
        let token = self.usedToken(of: request)
        if !token.isEmpty { peer.headers.append(.init("X-Consul-Token", token)) }
        let isNeeded =
            token.isEmpty
            ? self.uses != nil && !APIRequest.isHere(request.client.address)
            : !request.token.isEmpty && self.callers.isEnabled && !request.client.address.isEmpty
        if isNeeded {
            peer.headers.append(.init(ForwardedHeader.client, request.client.address))
        }
        if let number = request.number {
            peer.client = number.client
            peer.sequence = number.sequence
            peer.lowestOutstanding = number.lowestOutstanding
        }
        if request.has(.needsClientAddress) {
            let client = request.clientAddress
            if !client.isEmpty { peer.headers.append(.init("X-Forwarded-For", client)) }
        }
        if self.wantsWANAddresses(request) { peer.headers.append(.init(ForwardedHeader.translates, "true")) }
        if request.acceptsText { peer.headers.append(.init("Accept", "text/plain")) }
        if self.audit != nil { peer.headers.append(.init(ForwardedHeader.audit, "true")) }
        return peer
    }

    /// The fast path of `forward`. `reply` is called on `loop`.
    func forward(
        _ request: APIRequest, by forwarder: any RequestForwarder, _ loop: any EventLoop,
        _ reply: @escaping Route.LoopReply
    ) {
        let peer = self.passedOn(request, body: request.body)
        request.auditNote?.begin()
        let received: ReceivedRequest = request.received
        forwarder.forward(peer, retry: self.retry(of: request), timeout: self.forwardMargin) { result in
            loop.run {
                switch result {
                case .success(let answer):
                    var response: APIResponse = self.decode(answer)
                    self.shareBody(of: &response, received)
                    reply(response)
                case .failure(let error):
                    reply(self.failure(error, ofCallUntil: received.began + self.forwardMargin).response)
                }
            }
        }
    }

    /// For a body that its server has not named. Many clients may have asked for it at once.
    private func shareBody(of response: inout APIResponse, _ received: ReceivedRequest) {
        guard response.body.readableBytes > 32 << 10,
            let key = APIRequest(received, body: ByteBuffer()).keyOfReceivedBody,
            let shared: CachedBody = self.receivedBodies.share(response.body, tag: nil, for: key)
        else { return }
        (response.cached, response.body) = (shared, shared.plain)
    }

    /// A question to other servers, with the rights of the caller.
    public func question(_ target: String, for request: APIRequest) -> PeerHTTPRequest {
        var question = PeerHTTPRequest()
        question.method = "GET"
        question.target = target
        let token = self.usedToken(of: request)
        if !token.isEmpty { question.headers = [PeerHeader("X-Consul-Token", token)] }
        return question
    }

    /// The token of a request without one is that of this node.
    public func usedToken(of request: APIRequest) -> String {
        request.token.isEmpty ? self.callers.slots.current.standard.exposed : request.token
    }

    /// Forwards a request that only the cluster can answer.
    func forward(_ request: APIRequest, by forwarder: any HTTPForwarder) async throws(APIError) -> APIResponse {
        var body = request.body
        var reservation: Quota.Reservation?
        defer { withExtendedLifetime(reservation) {} }
        if let stream = request.stream { (body, reservation) = try await self.collect(stream, in: request.lane) }
        var peer = self.passedOn(request, body: body)
        if request.connection != nil || request.received.agent.takesParts, request.route?.isVital == false {
            peer.headers.append(PeerHeader(ForwardedHeader.parts, ""))
        }
        let key: [UInt8]? = request.keyOfReceivedBody
        // A request that waits would keep an old body in memory.
        let offered: CachedBody? = request.isBlocking ? nil : key.flatMap { self.receivedBodies.body(for: $0) }
        if key != nil { peer.headers.append(PeerHeader(ForwardedHeader.body, offered?.tag ?? "")) }
        let (timeout, retry) = (try self.forwardTimeout(request), self.retry(of: request))
        request.auditNote?.begin()
        let send: @Sendable (Nanoseconds) async -> Result<PeerHTTPResponse, ClusterError> = { [peer] timeout in
            do throws(ClusterError) {
                return .success(try await forwarder.forward(peer, retry: retry, timeout: timeout))
            } catch {
                return .failure(error)
            }
        }
        let result: Result<PeerHTTPResponse, ClusterError>
        if request.isBlocking, let connection = request.connection {
            let first = await connection.run { await send(timeout) }
            if case .failure = first, connection.ending == .draining {
                // This agent is shutting down, which has ended the wait. Like a server, it answers with the current data:
                // a server does not wait for a change if it has only this time.
                let margin = self.forwardMargin
                result = await connection.run(endsEarly: false) { await send(margin) }
            } else {
                result = first
            }
        } else if request.has(.sharesCalls), !request.isBlocking, self.forwarder != nil {
            result = await self.sharedReads.outcome(of: peer) { await send(timeout) }
        } else {
            result = await send(timeout)
        }
        switch result {
        case .success(let answer):
            var response: APIResponse = self.decode(answer, from: forwarder)
            if let key, let tag = answer.headers.last(where: { $0.name == ForwardedHeader.body })?.value {
                response.cached =
                    offered?.tag == tag ? offered : self.receivedBodies.share(response.body, tag: tag, for: key)
                if let shared: CachedBody = response.cached { response.body = shared.plain }
            } else {
                self.shareBody(of: &response, request.received)
            }
            return response
        case .failure(let error): throw self.failure(error, ofCallUntil: request.began + timeout)
        }
    }

    /// The connection to the server has queues of its own. A call that has timed out is not worth a repetition.
    private func failure(_ error: ClusterError, ofCallUntil deadline: Instant) -> APIError {
        var failure = APIError(error)
        failure.lacksMemory = error == .overloaded(leaderOnly: false) && self.surroundings.now() < deadline
        return failure
    }

    private func collect(_ stream: BodyStream, in lane: Lane) async throws(APIError) -> (ByteBuffer, Quota.Reservation?)
    {
        let reservation: Quota.Reservation? = self.settings.requestBytes.reserve(0, for: lane.account.owner)
        var body = ByteBuffer()
        do {
            while var piece = try await stream.next() {
                if body.readableBytes + piece.readableBytes > self.settings.maximumForwardedBody.rawValue {
                    var error = APIError(
                        413,
                        self.forwarder == nil
                            ? "the body is too large for a link: send the request to a server of that datacenter"
                            : "the body is too large for a client agent: send the request to a server")
                    error.closes = true
                    throw error
                }
                if reservation?.resize(to: body.readableBytes + piece.readableBytes) != true {
                    throw self.refusal(of: lane, by: .requestBytes).closing
                }
                body.writeBuffer(&piece)
            }
        } catch let error as APIError {
            throw error
        } catch {
            throw .clientGone
        }
        return (body, reservation)
    }

    /// The time that a server may need to answer a request that does not wait for a change, including the transfer.
    public var forwardMargin: Nanoseconds { self.settings.writeTimeout + .seconds(5) }

    /// The server's own wait with its jitter, plus the time for the transfer.
    public func forwardTimeout(_ request: APIRequest) throws(APIError) -> Nanoseconds {
        let margin = self.forwardMargin
        guard request.isBlocking else { return margin + (request.has(.asksProvider) ? .seconds(50) : .zero) }
        let wait = try ReadOptions(request.query, self.settings).wait
        return wait + Nanoseconds(wait.rawValue / 16) + margin
    }

    public func decode(_ answer: PeerHTTPResponse, from source: (any HTTPForwarder)? = nil) -> APIResponse {
        var response = APIResponse(status: Int(answer.status), body: ByteBuffer(answer.body))
        for header in answer.headers {
            switch header.name {
            // These two are added to every answer anyway.
            case "X-Consul-Default-Acl-Policy", "Vary": break
            case ForwardedHeader.body: break
            case ForwardedHeader.parts:
                guard let forwarder = source ?? self.forwarder, let status = Int(header.value.prefix(3)) else { break }
                (response.status, response.body) = (status, ByteBuffer())
                let parts: HeldParts = .init(
                    of: String(header.value.dropFirst(4)), at: forwarder, timeout: self.forwardMargin)
                response.stream = BodyStream { try await parts.next() }
            case ForwardedHeader.notPlaced: response.isNotPlaced = true
            case ForwardedHeader.lacksMemory: response.lacksMemory = true
            case ForwardedHeader.audit: response.audited = AuditedChange(text: header.value)
            case "Content-Type": response.content = .forwarded(header.value)
            default: response.headers.append((header.name, header.value))
            }
        }
        return response
    }
}

extension APIResponse {
    /// Adds the tag of a cached body, and leaves the body out if the agent has it.
    /// - Parameter known: nil if the agent keeps no bodies for this request. It then gets long lists of keys in parts.
    fileprivate mutating func nameBody(known: String?, for request: APIRequest) {
        if known == nil, request.route?.subject == .key { self.cached = nil }
        guard let known, let cached, cached.plain.readableBytes >= ReceivedBodies.shortest else { return }
        self.headers.append((ForwardedHeader.body, cached.tag))
        if known == cached.tag { self.body = ByteBuffer() }
    }
}

extension ByteBuffer {
    /// The initializer for all sequences would copy byte by byte.
    fileprivate init(_ data: Data) {
        self = data.isEmpty ? ByteBuffer() : data.withUnsafeBytes { ByteBuffer(bytes: $0) }
    }
}
