import ClusterAPI
import Dialing
import FoundationEssentials
import Logging
import MeshPolicy
import Protocol
import Registry
import Replication
import Succession
import Synchronization
import Transport
import Units

/// The other parts of a server that the copy needs.
public protocol SharingPorts: Sendable {
    func isMigrating(_ state: Registry) -> Bool
    /// The primary of a federated Consul, until all of its datacenters have finished their migrations.
    func primaryOfConsul(_ state: Registry) -> String?
    /// Why the migration can't copy Consul's records. Only the leader knows.
    var stallOfMirror: String? { get }
    func isAuthorityInUse(_ state: Registry) -> Bool
    /// Saves a backup of the present state, and returns its path.
    func keepState() async throws(ClusterError) -> String
}

/// Both ends of the copy. A promotion changes which one is at work.
final class Sharing: Sendable {
    let service: CopyService
    let follower: CopyFollower
    let offers: Mutex<[PrimaryService: PrimaryService.Responder]>
    let others: Others = .init()

    final class Others: Sendable {
        let ports: Mutex<(any SharingPorts)?> = Mutex(nil)
    }

    init(_ server: any ServerAPI, access: AccessMode, logger: Logger) {
        let others: Others = self.others
        let service: CopyService = .init(
            server, hasAccessControl: access != .off,
            mirrors: { state in others.ports.withLock { $0 }?.isMigrating(state) ?? true },
            stall: { others.ports.withLock { $0 }?.stallOfMirror })
        self.service = service
        self.follower = CopyFollower(server, hasAccessControl: access != .off, logger: logger)
        self.offers = Mutex([.copy: service.answer])
    }
}

extension Contact: PrimaryLink {
    var usesStandIn: Bool {
        self.reach.best?.history?.isCopy == true && self.home.withLock { $0.record?.formers.isEmpty == false }
    }

    fileprivate func freshRoster() async throws -> Membership.Roster? {
        // After a pause of the link, the copy may be current before the first probe has ended.
        for _ in 0..<30 where self.reach.usable.isEmpty { try await Task.sleep(for: .milliseconds(100)) }
        guard let address = self.reach.usable.first else { return nil }
        let probe = PeerRequest(.probe, Probe(address: "", rosterVersion: 0))
        let response: ProbeResponse = try await self.pool.connection(to: address).call(probe, timeout: .seconds(6))
            .linkMessage()
        return response.roster
    }

    func askPrimary(_ service: PrimaryService, _ body: [UInt8], timeout: Nanoseconds) async throws(ClusterError)
        -> [UInt8]
    {
        let request = PeerHTTPRequest(LinkMethod.ask.rawValue, service.rawValue, body: body)
        let response: PeerHTTPResponse
        do throws(ClusterError) {
            response = try await FarCall(self).forward(request, retry: .read, timeout: timeout)
        } catch {
            let cause: String = self.reach.best == nil ? self.reach.failure : ""
            throw .refused(
                .unavailable, "\(self.link.name) gives no response" + (cause.isEmpty ? " in time" : ": \(cause)"))
        }
        if response.status == 200 { return Array(response.body) }
        throw .refused(.failed, "\(self.link.name): \(String(decoding: response.body.prefix(500), as: UTF8.self))")
    }
}

// The records that a primary hands down, and the change of the primary.
extension DatacenterLinks {
    /// Runs until cancelled.
    public func keepCopy(_ others: any SharingPorts) async {
        self.sharing.others.ports.withLock { $0 = others }
        await self.sharing.follower.run(
            over: self, leads: { self.ports.isLeader && self.known?.membership.successor == nil },
            keepState: others.keepState)
    }

    public func offer(_ service: PrimaryService, _ answer: @escaping PrimaryService.Responder) {
        self.sharing.offers.withLock { $0[service] = answer }
    }

    func serve(_ request: PeerHTTPRequest, from datacenter: String) async -> PeerResponse {
        var response = PeerResponse()
        do throws(ClusterError) {
            if let primary = self.known?.membership.primary {
                let circle: String =
                    ", so neither is one, as after a restore from before a promotion: "
                    + "run serai datacenter promote -force in the one that you choose"
                throw .refused(.conflict, "the primary is \(primary.name)" + (primary.name == datacenter ? circle : ""))
            }
            guard let service = PrimaryService(rawValue: request.target), request.body.count <= 64 << 10,
                let answer = self.sharing.offers.withLock({ $0[service] })
            else {
                throw .refused(
                    .invalid, "this server does not offer that: compare its version and its connect settings")
            }
            (response.http.status, response.http.body) = (200, Data(try await answer(Array(request.body), datacenter)))
        } catch {
            (response.http.status, response.http.body) = (500, Data("\(error)".utf8))
        }
        return response
    }

    private func contact(_ link: Link?) throws(ClusterError) -> Contact {
        guard let link, let contact = self.known?.contacts[link.name] else {
            throw .refused(.conflict, "this datacenter is no secondary, and knows of no other that was promoted")
        }
        return contact
    }

    public var usesStandIn: Bool { (try? self.contact(self.known?.membership.primary))?.usesStandIn == true }

    public func askPrimary(_ service: PrimaryService, _ body: [UInt8], timeout: Nanoseconds) async throws(ClusterError)
        -> [UInt8]
    {
        try await self.contact(self.known?.membership.primary).askPrimary(service, body, timeout: timeout)
    }

    /// A primary has all records.
    public func catchUp() async -> Bool? {
        self.known?.membership.primary == nil ? true : await self.sharing.follower.catchUp(over: self)
    }

    public var copyStatus: CopyStatus? {
        guard let membership = self.known?.membership else { return nil }
        var status: CopyStatus? = self.sharing.follower.status
        let reason: String
        if let successor = membership.successor {
            reason = "\(successor.name) was promoted to be the primary: \(CopyFollower.remedy)"
        } else if status == nil, let primary = membership.primary {
            // The mirror of Consul writes the shared records until the finish.
            if let others = self.sharing.others.ports.withLock({ $0 }), let state = self.ports.currentView?.registry,
                others.isMigrating(state)
            {
                return nil
            }
            let resume: String = primary.isSuspended ? "serai datacenter resume \(primary.name), and then " : ""
            reason =
                "a backup has brought the link to \(primary.name): run \(resume)serai datacenter accept, or else serai datacenter leave -force"
        } else if let primary = membership.primary,
            self.known?.contacts[primary.name]?.reach.isDisowned(at: SystemClock.now()) == true
        {
            reason = "\(primary.name) was emptied, or has removed this datacenter: leave, or \(Link.repair)"
        } else {
            return status
        }
        status = status ?? CopyStatus(.held)
        status?.state = .held
        status?.reason = reason
        return status
    }

    public func placeOfSharedWrites(in registry: Registry) throws(ClusterError) -> (primary: String, copied: CopyPoint)?
    {
        guard let status = self.copyStatus else { return nil }
        let refusal: String = "\(self.name) can't change global tokens, policies, roles or config entries now"
        if status.state == .held { throw .refused(.failed, "\(refusal), because \(status.reason)") }
        guard let position = CopyPosition(in: registry), position.phase == .following, let point = position.point else {
            throw .refused(
                .unavailable, "\(refusal): it waits for the primary's. serai datacenter list shows the progress")
        }
        if self.known?.contacts[position.primary]?.reach.state(at: SystemClock.now()) == .failing {
            throw .notAccepted(
                "\(ClusterError.unreachableDatacenter). This request needs the primary, \(position.primary)")
        }
        return (position.primary, point)
    }

    // MARK: - Orders

    /// The position that a join stores. Nil if the join only repairs the link of a secondary, or if the finish of a
    /// migration will store it.
    func firstPosition(of primary: String, replaces: Bool) async throws(ClusterError) -> CopyPosition? {
        let state: Registry = try await self.ports.view(.default, timeout: .seconds(10)).registry
        if state.primaryDatacenter == primary { return nil }
        if let others = self.sharing.others.ports.withLock({ $0 }), others.isMigrating(state),
            let wanted = others.primaryOfConsul(state)
        {
            if wanted == primary { return nil }
            throw .refused(
                .conflict,
                "Consul's primary is \(wanted): make the token there, and join at the others. "
                    + "If they differ in primary_datacenter, correct that in Consul, and run serai migrate start again")
        }
        var own: [String] = CopyFollower.ownRecords(in: state).lines
        if try self.demandNoMigration().isAuthorityInUse(state) { own.insert("the mesh's CA and trust domain", at: 0) }
        guard replaces || own.isEmpty else {
            let lines: [String] =
                ["The records of \(primary) would replace these of \(self.name):"] + own.map { "  " + $0 } + [
                    "Create those that you need in \(primary), then join with -replace. Keys and the catalog stay. A local token keeps a policy or role only if \(primary) has an equal one of the same name."
                ]
            throw .refused(.conflict, lines.joined(separator: "\n"))
        }
        return CopyPosition(primary: primary, replaces ? .replacing : .joining)
    }

    @discardableResult
    func demandNoMigration() throws(ClusterError) -> any SharingPorts {
        guard let others = self.sharing.others.ports.withLock({ $0 }), let view = self.ports.currentView else {
            throw .noLeader
        }
        if others.isMigrating(view.registry) { throw .refused(.conflict, "finish the migration from Consul first") }
        return others
    }

    /// The status tells the operator if the time was too short.
    func awaitCopy() async {
        let end: Instant = SystemClock.now() + .seconds(20)
        while SystemClock.now() < end, !Task.isCancelled, self.copyStatus?.state ?? .held != .held {
            if await self.sharing.follower.check(over: self, until: end) == true { return }
            try? await Task.sleep(nanoseconds: 100_000_000)
        }
    }

    private func wantedPrimary() async throws(ClusterError) -> Contact {
        let membership: Membership = try await self.read()
        return try self.contact(membership.successor ?? membership.primary)
    }

    public func preview() async throws(ClusterError) -> CopyPreview {
        let primary: Contact = try await self.wantedPrimary()
        return try await self.sharing.follower.preview(of: primary.link.name, over: primary)
    }

    public func accept(_ point: CopyPoint, revives: Bool, _ store: DocumentStore) async throws(ClusterError) -> Int {
        try self.demandNoMigration()
        let primary: Contact = try await self.wantedPrimary()
        let name: String = primary.link.name
        guard try await self.sharing.follower.isKnown(point, over: primary) else {
            throw .refused(.conflict, "\(name) does not have that state: look at the difference again")
        }
        if !revives { try await self.endTrustAgain(at: primary) }
        let revived: Int = revives ? 0 : try await self.sharing.follower.revokeAgain(at: name, over: primary)
        var store: DocumentStore = store
        store.alongside = try CopyPosition(primary: name, .replacing, point: point).commands()
        try await self.change(store) { membership throws(ClusterError) in try membership.accept(name) }
        self.logger.notice("the records of the primary were accepted", metadata: ["remote": "\(name)"])
        await self.awaitCopy()
        return revived
    }

    public func promote(isForced: Bool, _ store: DocumentStore) async throws(ClusterError) {
        let before: Membership = try await self.read()
        var trial: Membership = before
        try trial.promote()
        let others: any SharingPorts = try self.demandNoMigration()
        if !isForced, let state = self.ports.currentView?.registry, others.primaryOfConsul(state) != nil {
            throw .refused(.conflict, "finish the migration from Consul in all datacenters first")
        }
        let isCurrent: Bool =
            await self.sharing.follower.check(over: self, until: SystemClock.now() + .seconds(10)) == true
        // A member that was removed a moment ago must not stay.
        let roster: Membership.Roster? = isCurrent ? try? await self.contact(before.primary).freshRoster() : nil
        guard isForced || roster != nil && before.successor == nil else {
            let status: CopyStatus? = self.copyStatus
            let age: String = status?.ageMs.map { "It was complete \($0 / 1000) s ago. " } ?? ""
            let reason: String = status?.reason.isEmpty == false ? status?.reason ?? "" : "no response"
            throw .refused(
                .conflict,
                "the copy here may lack the primary's last changes (\(reason)). \(age)If the primary is lost, promote with -force"
            )
        }
        var store: DocumentStore = store
        store.alongside = CopyPosition.ending
        try await self.change(store) { membership throws(ClusterError) in
            if let roster { membership.follow(roster, as: self.name) }
            try membership.promote()
        }
        self.logger.notice("this datacenter is now the primary")
        // A write that the old primary confirms from now on would be lost.
        let end: Instant = SystemClock.now() + .seconds(10)
        while let name = before.primary?.name, roster != nil, SystemClock.now() < end, !Task.isCancelled,
            self.known?.contacts[name]?.reach.best?.holdsCopy != true
        {
            try? await Task.sleep(nanoseconds: 100_000_000)
        }
    }
}
