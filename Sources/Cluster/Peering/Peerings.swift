import Certificates
import ClusterAPI
import Dialing
import Federation
import FoundationEssentials
import Logging
import MeshCA
import MeshPolicy
import Protocol
import Registry
import Synchronization
import Threads
import Transport
import Units

/// The peerings of one server. `docs/internals/peering.md` has the design.
public final class Peerings: PeeringAPI {
    let ports: any FederationPorts
    let isEnabled: Bool
    let logger: Logger
    let warnings = LogThrottle()
    private let log: PeeringLog
    private let files: ImportFiles
    /// The version is the index of the documents, and `.max` after the stop.
    private let last: Mutex<(version: UInt64, channels: [String: Channel])?> = Mutex(nil)

    public init(_ ports: any FederationPorts, directory: String, isEnabled: Bool, logger: Logger) {
        (self.ports, self.isEnabled, self.logger) = (ports, isEnabled, logger)
        self.log = PeeringLog(logger)
        self.files = ImportFiles(in: directory, logger: logger)
    }

    /// The open peerings of the server's newest state, by name. Nil until it has one, and after the stop.
    var channels: [String: Channel]? {
        guard let view = self.ports.currentView else { return nil }
        let version: UInt64 = view.reading { $0.documentIndex(Registry.peeringKind) }
        var ended: [String: Channel] = [:]
        defer { for channel in ended.values { channel.close(.noPath) } }
        return self.last.withLock { last in
            if let last, last.version >= version { return last.version == .max ? nil : last.channels }
            var channels: [String: Channel] = [:]
            ended = last?.channels ?? [:]
            for record in view.registry.peeringRecords where record.isOpen && self.isEnabled {
                let stays: Bool = ended[record.name].map { record.isSame(as: $0.record) } ?? false
                channels[record.name] =
                    stays
                    ? ended.removeValue(forKey: record.name)
                    : Channel(record, self.ports, files: self.files, log: self.log)
                channels[record.name]?.update(record)
            }
            last = (version, channels)
            return channels
        }
    }

    /// Runs until cancelled. Without peers it only waits for the first one.
    public func run() async {
        async let _: Void = self.repeatDeletions()
        var failing: Set<String> = []
        while !Task.isCancelled {
            guard let index = self.ports.currentView?.reading({ $0.appliedIndex }), let channels = self.channels else {
                await Channel.pause(.milliseconds(200))
                continue
            }
            for channel in channels.values { channel.with { $0.parcels.removeUnused(at: SystemClock.now()) } }
            await self.files.save(Self.imports(of: channels))
            failing = self.logChanges(of: channels, since: failing)
            let hasRecords: Bool = await self.checkRecords()
            let watch: [WatchKey] = ViewTopic.documents(Registry.peeringKind).watch
            try? await self.ports.waitForChange(of: watch, after: index, timeout: .seconds(hasRecords ? 1 : 600))
            await Channel.pause(Channel.round)
        }
    }

    /// Warns of unreadable documents. The leader also stores its `peering.enabled`, because proxies read only the records.
    /// - Returns: false if there are none.
    private func checkRecords() async -> Bool {
        guard let registry = self.ports.currentView?.registry else { return true }
        let documents: [Document] = registry.documents(Registry.peeringKind).value
        for document in documents {
            guard let record = PeeringRecord(document) else {
                self.log.warn(.record, of: document.name, Self.unreadable(document.name))
                continue
            }
            guard record.isOpen else { continue }
            if let problem = registry.authorityProblem { self.log.warn(.authority, of: record.name, problem) }
            guard self.ports.isLeader, record.isEnabled != self.isEnabled else { continue }
            let failure: String? = await self.ports.change(record, by: nil) { stored, _ in
                stored.setEnabled(self.isEnabled)
            }
            if let failure {
                self.log.warn(.enabling, of: record.name, "proxies don't obey peering.enabled yet: \(failure)")
            } else {
                self.logger.notice(
                    "a peering follows peering.enabled",
                    metadata: ["peer": "\(record.name)", "enabled": "\(self.isEnabled)"])
            }
        }
        return !documents.isEmpty
    }

    private static func unreadable(_ name: String) -> String {
        "this server can't read the record: upgrade it, or run serai peering delete -name \(name)"
    }

    public func close() async {
        guard let channels = self.last.withLock({ exchange(&$0, with: (.max, [:])) })?.channels, !channels.isEmpty
        else { return }
        for channel in channels.values { channel.close(.shuttingDown) }
        await self.files.save(Self.imports(of: channels), isLast: true)
    }

    private static func imports(of channels: [String: Channel]) -> [String: Imports] {
        Dictionary(channels.values.map { ($0.record.rowsID, $0.imports) }) { first, _ in first }
    }

    /// - Returns: the peers that have had a problem since their warning.
    private func logChanges(of channels: [String: Channel], since failing: Set<String>) -> Set<String> {
        var still: Set<String> = []
        for (name, channel) in channels {
            let problem: String = channel.problem
            if problem.isEmpty {
                if failing.contains(name) { self.logger.notice("a peering works again", metadata: ["peer": "\(name)"]) }
            } else if failing.contains(name) {
                still.insert(name)
            } else if self.warnings.isNew("problem", of: name) {
                still.insert(name)
                self.logger.warning("a peering has a problem", metadata: ["peer": "\(name)", "reason": "\(problem)"])
            }
        }
        return still
    }

    public func catalog(of place: String) throws(ClusterError) -> any FarCatalog {
        guard let channels else { throw .noLeader }
        guard let channel = Place.peer(of: place).flatMap({ channels[$0] }) else { throw .noPath }
        return channel.imports
    }

    /// Each open peering has one. Without rows it is a year, so that no agent takes its own as confirmed.
    public var viewAges: [String: UInt64] {
        (self.channels ?? [:]).reduce(into: [:]) { ages, peer in
            ages[Place.of(peer: peer.key)] = (peer.value.imports.rows?.age ?? .seconds(365 * 24 * 3600)).rawValue
        }
    }

    public func answer(sibling request: PeerHTTPRequest) async -> PeerHTTPResponse? {
        guard request.method == PeerMethod.relay.rawValue,
            let relay: Channel.RelayRequest = LinkJSON.value(request.body)
        else { return nil }
        return await self.channels?.values.first { $0.record.rowsID == relay.id }?.answer(relay) ?? PeerHTTPResponse()
    }

    public var keyWaits: [KeyStatus.Wait] {
        // Nothing can skip a wait after the last step, so a peer must not cause one.
        if self.ports.authority.secret.step == nil { return [] }
        return (self.channels ?? [:]).sorted { $0.key < $1.key }.compactMap { name, channel in
            self.ports.keyWait(
                for: Place.of(peer: name), channel.state == .active ? .active : .failing,
                stored: channel.record.storedPins, command: "serai peering list")
        }
    }

    public var statuses: [PeeringStatus] { self.ports.currentView.map { self.statuses(in: $0.registry) } ?? [] }

    public func statuses(in registry: Registry) -> [PeeringStatus] {
        let channels: [String: Channel] = self.channels ?? [:]
        return registry.documents(Registry.peeringKind).value.map { document -> PeeringStatus in
            guard let record = PeeringRecord(document) else {
                var status = PeeringStatus(id: "", name: document.name, state: .failing)
                (status.createIndex, status.modifyIndex) = (document.createIndex, document.modifyIndex)
                status.problem = Self.unreadable(document.name)
                return status
            }
            var status = PeeringStatus(id: record.id, name: record.name, state: .pending)
            (status.meta, status.dials, status.peerID) = (record.meta, record.dials, record.peerID)
            (status.datacenter, status.addresses) = (record.link?.name ?? "", record.link?.addresses ?? [])
            (status.createIndex, status.modifyIndex) = (document.createIndex, document.modifyIndex)
            if record.isClosed {
                status.state = .terminated
                status.problem =
                    record.isEnded
                    ? "the peer has deleted the peering: delete it here, too, or use a new token"
                    : "only a restored backup had this peering: serai peering resume -name \(record.name) opens it"
                if registry.deletion(ofPeering: record.id) != nil {
                    status.problem = "the peering was deleted after the backup: delete it again, or use a new token"
                }
            } else if let channel = channels[record.name] {
                let rows: Imports.Rows? = channel.imports.rows
                (status.state, status.problem) = (channel.state, channel.problem)
                if status.problem.isEmpty {
                    status.problem = channel.standingProblem ?? registry.authorityProblem ?? ""
                }
                (status.trustDomain, status.roots, status.imported) = (
                    record.trustDomain, record.roots, rows?.set.names ?? []
                )
                status.exported = registry.exportedServices.names(for: record.name, in: registry)
                (status.sinceHeartbeat, status.sinceReceive) = (
                    rows?.age, rows.map { max($0.age, SystemClock.now().since($0.changed)) }
                )
            } else if record.isOpen {
                (status.state, status.problem) = (.failing, self.isEnabled ? "" : "\(Self.disabled)")
            } else if record.unused?.expiry ?? 0 <= UnixSeconds.now().rawValue {
                status.problem = "the token has expired: run serai peering generate-token -name \(record.name)"
            }
            return status
        }
    }
}

extension Channel {
    fileprivate var state: PeeringStatus.State {
        switch RowSource.health(age: self.imports.rows?.age, sinceStart: SystemClock.now().since(self.imports.began)) {
        case .active: .active
        case .connecting: .establishing
        case .failing, .leaderless: .failing
        }
    }

    /// The log has these already.
    fileprivate var standingProblem: String? {
        let known: State = self.with { $0 }
        if let unstored = known.unstored, SystemClock.now().since(unstored.at) < .seconds(10) { return unstored.reason }
        if known.record.followsCopy {
            return "the peer is a restored copy, and this side returns to the original when that responds. "
                + "If the original is lost, run serai operator raft take-over at the peer"
        }
        return known.record.isEnabled ? nil : "no mesh calls cross, because the leader has peering.enabled = false"
    }

    fileprivate var problem: String {
        let known: State = self.with { $0 }
        if self.state == .failing {
            if let failure = [self.dialer.reach.failure, known.failure].first(where: { !$0.isEmpty }) {
                return failure
            }
            return known.record.dials
                ? "the peer does not respond" : "the peer does not call: serai peering list shows why at its side"
        }
        if let first = known.leftOut.first {
            return "\(known.leftOut.count) services are not exported, such as \(first.shownOfPeer): "
                + "one has more than 2 MiB, or all have more than \(ExportSet.limits)"
        }
        if let id = known.unreadableGateways.first {
            return "the mesh gateway \(id.shownOfPeer) is not announced, because its Proxy block can't be read: "
                + "register it again"
        }
        return known.record.meshProblem ?? known.pushFailure
    }
}

extension Registry {
    fileprivate var authorityProblem: String? {
        guard self.document(MeshAuthorityState.kind, MeshAuthorityState.name).value != nil, self.meshRoots == nil else {
            return nil
        }
        return "no mesh calls cross, because the mesh's CA of this cluster can't be read"
    }
}
