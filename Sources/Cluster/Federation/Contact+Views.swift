import AgentLink
import ClusterAPI
import Dialing
import FoundationEssentials
import NodeParts
import Protocol
import Registry
import SwiftProtobuf
import Synchronization
import Transport
import Units
import Views

// A server follows another datacenter as a client agent follows its servers.

extension DatacenterLinks: FarCatalogs {
    public func catalog(of datacenter: String) throws(ClusterError) -> any FarCatalog {
        guard let known else { throw .noLeader }
        if known.version == .max { throw .shuttingDown }
        guard let contact = known.contacts[datacenter], !contact.link.isSuspended else { throw .noPath }
        return contact
    }

    public var viewAges: [String: UInt64] {
        (self.known?.contacts ?? [:]).compactMapValues { contact in
            contact.source.withLock { $0.age }.map { ($0.value + SystemClock.now().since($0.at)).rawValue }
        }
    }
}

extension Contact: FarCatalog {
    static var viewSettings: ViewSettings {
        var settings = ViewSettings()
        settings.refusalTime = .seconds(10)
        (settings.viewsMax, settings.isShared) = (8192, true)
        return settings
    }

    var views: any FollowedViews { self.followed }

    func confirmedView(of topic: ViewTopic) async throws(ClusterError) -> ReadView {
        var request = PeerViewRequest()
        // A server that lacks the index asks its leader before it responds.
        (request.kind, request.key, request.applied) = (topic.kind, Data(topic.key), .max)
        let response: PeerResponse = try await self.ask(request, timeout: .seconds(2))
        guard response.error.isEmpty else { throw .notAccepted("\(self.link.name): \(response.error.prefix(500))") }
        var rows = PartialRegistry()
        guard (try? rows.apply(Array(response.view.difference))) != nil else {
            throw .notAccepted("the rows from \(self.link.name) can't be read")
        }
        return ReadView(registry: rows.registry, lastContact: .zero, knownLeader: true)
    }

    func answer(_ question: PeerDNSRequest, token: String) async throws(ClusterError) -> [UInt8] {
        let request: PeerHTTPRequest = try Self.request(.dns, "", question, token: token)
        return Array(try await FarCall(self).forward(request, retry: .read, timeout: .seconds(4)).body)
    }

    /// Chooses the server for the views, and confirms them once a second. Runs until the contact is closed.
    func follow(savingIn files: FarViewFiles?) async {
        if let saved = await files?.load(self.link) { self.followed.restore(saved) }
        async let _: Void = self.saveViews(in: files)
        self.followed.start { [weak self] request, timeout async throws(ClusterError) in
            guard let self else { throw .shuttingDown }
            return try await self.ask(request.view, timeout: timeout)
        }
        var last: LinkEvent = .lost
        while !self.isClosed {
            let reach: Reachability = self.reach
            let address: String? = self.source.withLock { source in
                source.address = reach.source(after: source.address)
                return source.address
            }
            let event: LinkEvent =
                address.map { .using($0) } ?? (reach.state(at: SystemClock.now()) == .failing ? .away : .lost)
            if event != last {
                if event == .away { self.followed.handle(.lost) }
                self.followed.handle(event)
                last = event
            }
            if address != nil, self.followed.size.views > 0 { await self.confirmViews() }
            try? await Task.sleep(nanoseconds: address == nil ? 200_000_000 : DialSettings.interval.rawValue)
        }
    }

    private func saveViews(in files: FarViewFiles?) async {
        guard let files else { return }
        for await _ in self.followed.saves where !self.isClosed {
            await files.save(self.followed.save(), of: self.link)
        }
    }

    /// An empty comparison stands in for an agent's lease. A probe would not do, because it takes another connection.
    private func confirmViews() async {
        var (request, hash): (PeerViewRequest, PeerViewHash) = (PeerViewRequest(), PeerViewHash())
        hash.kind = ViewTopic.service(named: "").kind
        request.compared = [hash]
        let sent: Instant = SystemClock.now()
        guard let answer = try? await self.ask(request, timeout: DialSettings.datacenter.timeout).view,
            answer.knownLeader
        else {
            return
        }
        self.followed.handle(
            .renewed(LeaseRenewal(sent: sent, serverContact: Nanoseconds(answer.lastContactNs), position: nil)))
        let now: Instant = SystemClock.now()
        let age: Nanoseconds? = self.followed.greatestAge
        self.source.withLock { $0.age = age.map { ($0, now) } }
    }

    private func ask(_ request: PeerViewRequest, timeout: Nanoseconds) async throws(ClusterError) -> PeerResponse {
        var call = PeerRequest()
        call.http = try Self.request(.view, self.access.rawValue, request)
        guard let address = self.source.withLock({ $0.address }),
            var response = try? await self.pool.connection(to: address, for: .clients).call(
                call, timeout: .nanoseconds(timeout.rawValue))
        else {
            if !Task.isCancelled { self.noteViewFailure(.failure(.unavailable, "there is no response")) }
            throw .unreachableDatacenter
        }
        guard response.error.isEmpty else { return self.noteViewFailure(response) }
        guard response.http.status == 200, let answer = try? PeerViewAnswer(serializedBytes: Array(response.http.body))
        else {
            return self.noteViewFailure(.failure(.invalid, "the response of \(self.link.name) can't be read"))
        }
        response.view = answer
        return response
    }

    @discardableResult
    private func noteViewFailure(_ response: PeerResponse) -> PeerResponse {
        // A refusal leaves no rows that could age, so it shows until the next attempt.
        let time: Nanoseconds =
            switch response.failureKind {
            case .tooLarge: .seconds(65)
            case .denied, .invalid, .tooMany: .seconds(15)
            default: .zero
            }
        let now: Instant = SystemClock.now()
        self.viewFailure.withLock { last in
            if last?.shown ?? now <= now + time { last = (String(response.error.prefix(500)), now + time) }
        }
        return response
    }

    /// Probes take another connection, so they say nothing about the rows.
    func reportViews(in status: inout DatacenterStatus) {
        guard status.state == .active else { return }
        let failure: (text: String, shown: Instant)? = self.viewFailure.withLock { $0 }
        if let age = self.followed.greatestAge, age > .seconds(15) {
            status.state = .failing
            status.lastError = "its catalog was last confirmed \(age.rawValue / 1_000_000_000) s ago"
        }
        if let failure, status.state == .failing || SystemClock.now() < failure.shown {
            status.warnings.append("a request for the catalog of \(status.name) has failed: \(failure.text)")
        }
    }

    private static func request(
        _ method: LinkMethod, _ target: String, _ message: some SwiftProtobuf.Message, token: String = ""
    ) throws(ClusterError) -> PeerHTTPRequest {
        guard let body: [UInt8] = try? message.serializedBytes() else {
            throw .refused(.tooLarge, "the request is too large")
        }
        var request = PeerHTTPRequest(method.rawValue, target, body: body)
        // With a header, the response counts for the far server's limit on unsent bytes.
        request.headers = [PeerHeader("X-Consul-Token", token)]
        return request
    }
}
