import Certificates
import ClusterAPI
import Dialing
import Logging
import Protocol
import Registry
import Replication
import Synchronization
import Threads
import Transport
import Units

/// The server under the links.
public protocol FederationPorts: ServerAPI {
    var isLeader: Bool { get }
    var clusterID: String { get }
    var cluster: PeerCluster { get }
    var authority: CertificateAuthority { get }
    var rpcAddress: String { get }
    var ownServers: [DatacenterStatus.Server] { get }
    func pool(for trust: LinkTrust) -> PeerPool
    /// Answers as it does for an agent.
    func answer(view request: PeerViewRequest, from datacenter: String) async -> PeerResponse
}

/// A server's links to other datacenters. Each server keeps its own connections. The leader also stores what the others say of
/// themselves. `docs/internals/datacenters.md` has the design.
public final class DatacenterLinks: Sendable {
    struct Known: Sendable {
        /// The index of the document.
        var version: UInt64
        var membership: Membership
        var contacts: [String: Contact] = [:]
    }

    let ports: any FederationPorts
    let access: AccessMode
    let logger: Logger
    let sharing: Sharing
    private let files: FarViewFiles?
    private let last: Mutex<Known?> = Mutex(nil)
    private let warnings = LogThrottle()

    public init(_ ports: any FederationPorts, access: AccessMode, files: FarViewFiles? = nil, logger: Logger) {
        (self.ports, self.access, self.files, self.logger) = (ports, access, files, logger)
        self.sharing = Sharing(ports, access: access, logger: logger)
    }

    var name: String { self.ports.identity.datacenter }

    /// This datacenter as others store it.
    var own: Link {
        let authority: CertificateAuthority = self.ports.authority
        var link = Link(name: self.name, id: "", cluster: authority.clusterID, pins: authority.trustedPins)
        (link.keyStep, link.servers) = (authority.trustStep, Array(self.ports.ownServers.prefix(Link.addressesMax)))
        link.promotion = self.known?.membership.ownPromotion
        return link
    }

    /// The links in the server's newest state. Nil until it has one.
    var known: Known? {
        guard let view = self.ports.currentView else { return nil }
        let version: UInt64 = view.reading { $0.documentIndex(Registry.linksKind) }
        var ended: [Contact] = []
        defer { for contact in ended { contact.close() } }
        return self.last.withLock { last in
            if let last, last.version >= version { return last }
            var next = Known(version: version, membership: self.membership(Registry.presentLinks, in: view.registry))
            var former: [String: Contact] = last?.contacts ?? [:]
            for link in next.membership.links {
                let old: Link? = former[link.name]?.link
                let stays: Bool = old?.id == link.id && old?.isSuspended == link.isSuspended
                let contact: Contact =
                    (stays ? former.removeValue(forKey: link.name) : nil)
                    ?? Contact(link, self.ports, access: self.access, files: self.files, logger: self.logger)
                contact.update(link)
                next.contacts[link.name] = contact
            }
            (last, ended) = (next, Array(former.values))
            return next
        }
    }

    var contacts: [Contact] { self.known.map { Array($0.contacts.values) } ?? [] }

    private func membership(_ name: String, in registry: Registry) -> Membership {
        let cluster: String = self.ports.clusterID
        guard registry.featureLevel >= Registry.linksLevel else { return Membership(cluster: cluster) }
        do throws(ClusterError) {
            return try Membership(registry.document(Registry.linksKind, namedExactly: name).value, cluster: cluster)
        } catch {
            self.logger.error("\(error)")
            return Membership(cluster: cluster)
        }
    }

    public func close() {
        let closed = Known(version: .max, membership: Membership(cluster: ""))
        for (_, contact) in self.last.withLock({ exchange(&$0, with: closed) })?.contacts ?? [:] { contact.close() }
    }

    /// Runs until cancelled. Without links it only waits for the first one.
    public func run() async {
        var failing: Set<String> = []
        var targets = FailoverTargets()
        while !Task.isCancelled {
            // The wait must not keep an old state in memory.
            let idle: (watch: [WatchKey], index: LogIndex)? = self.ports.currentView?.reading { registry in
                let isRestored: Bool =
                    registry.document(Registry.linksKind, namedExactly: Registry.restoredLinks).value != nil
                return isRestored
                    ? nil : (registry.changes(ofDocuments: Registry.linksKind).watch, registry.appliedIndex)
            }
            let contacts: [Contact] = self.contacts
            if let known, known.version != .max, self.ports.currentView?.reading({ $0.hasLinksDocument }) == true {
                await self.files?.removeAll(besides: known.membership.links)
            }
            self.sharing.service.forget(unusedFor: contacts.isEmpty ? .zero : .seconds(120))
            if !contacts.isEmpty { targets.follow(at: self) }
            failing = self.logChanges(since: failing)
            do throws(ClusterError) {
                if self.ports.isLeader { try await self.record() }
                if let idle, contacts.isEmpty {
                    try await self.ports.waitForChange(of: idle.watch, after: idle.index, timeout: .seconds(600))
                }
            } catch {
                if !Task.isCancelled, !contacts.isEmpty, self.warnings.isNew("\(error)", of: "") {
                    self.logger.warning("the list of datacenters was not updated", metadata: ["reason": "\(error)"])
                }
            }
            try? await EverySecond.shared.next()
        }
    }

    /// - Returns: the datacenters that have not responded since their warning.
    private func logChanges(since failing: Set<String>) -> Set<String> {
        var still: Set<String> = []
        for status in self.farStatuses {
            let facts: Logger.Metadata = ["remote": "\(status.name)", "reason": "\(status.lastError)"]
            if status.state == .failing || status.state == .suspended {
                still.insert(status.name)
                if !failing.contains(status.name) {
                    self.logger.warning("a datacenter can't be reached", metadata: facts)
                }
            } else if failing.contains(status.name), status.state != .connecting {
                self.logger.notice("a datacenter responds again", metadata: ["remote": "\(status.name)"])
            }
        }
        return still
    }

    /// Stores the far keys, servers and members that have changed, and the links of a restored backup.
    func record() async throws(ClusterError) {
        guard let known, let registry = self.ports.currentView?.registry, registry.featureLevel >= Registry.linksLevel
        else { return }
        let restored: Document? = registry.document(Registry.linksKind, namedExactly: Registry.restoredLinks).value
        func update(_ membership: inout Membership) {
            if restored != nil { membership.suspend(self.membership(Registry.restoredLinks, in: registry)) }
            for contact in known.contacts.values {
                let home: LinkHome = contact.home.withLock { $0 }
                guard let said = contact.reach.best, said.hasLeader, home.isCurrent(said.history) else { continue }
                membership.learn(said.own, of: contact.link.id, home: home.record)
                if let roster = said.roster, membership.primary?.id == contact.link.id {
                    membership.follow(roster, as: self.name)
                }
            }
        }
        var updated: Membership = known.membership
        update(&updated)
        let store = DocumentStore(self.ports)
        if updated != known.membership { try await self.change(store) { update(&$0) } }
        if let restored { _ = try await store.delete(restored.kind, restored.name, ifModifiedAt: restored.modifyIndex) }
    }

    /// The newest state. It needs a leader.
    func read() async throws(ClusterError) -> Membership {
        try Membership(
            await DocumentStore(self.ports).read(Registry.linksKind, Registry.presentLinks),
            cluster: self.ports.clusterID)
    }

    /// This server has the result when this returns, unless it loses its leader.
    func change(_ store: DocumentStore, _ edit: (inout Membership) throws(ClusterError) -> Void)
        async throws(ClusterError)
    {
        let outcome: DocumentStore.Outcome = try await store.change(Registry.linksKind, Registry.presentLinks) {
            document, _ throws(ClusterError) in
            let before = try Membership(document, cluster: self.ports.clusterID)
            var after: Membership = before
            try edit(&after)
            return after == before && store.alongside.isEmpty ? .keep : .put(after.document)
        }
        guard outcome == .done else { throw .refused(.conflict, "the list of datacenters was not written: try again") }
        // The write is done, so a failure here is none of the caller's.
        _ = try? await self.ports.view(.default, timeout: .seconds(2))
        _ = self.known
    }
}
