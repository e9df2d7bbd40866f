import AccessPolicy
import MeshPolicy
import PreparedQueries
import Registry
import Units

/// The search of a prepared query in other datacenters and at peers. The first place with an instance ends it.
public struct QueryFailover: Sendable {
    /// The last one that was tried. Nil if there was none.
    public private(set) var place: String?
    /// The query's own peer does not count. Unknown peers do, as in Consul.
    public private(set) var attempts: Int = 0
    public private(set) var instances: [ServiceHealth] = []
    /// True if the caller may not see some instances.
    public private(set) var isReduced: Bool = false
    /// True if a place was passed over, because its rows are unknown or too old.
    public private(set) var isIncomplete: Bool = false
    /// The age of the oldest rows that were searched, and whether all of them are followed at a datacenter with a leader.
    public private(set) var lastContact: Nanoseconds = .zero
    public private(set) var knownLeader: Bool = true

    /// Marks a response without instances for which `isIncomplete` is true.
    public static let incompleteHeader: String = "X-Serai-Failover-Incomplete"

    private enum Rows {
        case current(ReadView)
        /// With the last rows, if they count.
        case silent(ReadView?)
        case noPeering
    }

    /// Places without contact come last, with their last rows.
    /// - Parameters:
    ///   - connect: true if the client calls the instances as members of our mesh. It gets none of a peer.
    ///   - consistency: with `.consistent`, the last rows of a datacenter don't count.
    ///   - oldest: the greatest age of the last rows. Nil for any.
    ///   - patience: how long to wait for the first rows of each place.
    public init(
        _ service: PreparedQuery.Service, connect: Bool = false, for caller: Caller, at node: any NodeAPI,
        _ consistency: Consistency, oldest: Nanoseconds?, patience: Nanoseconds = .seconds(2)
    ) async {
        let topic: ViewTopic =
            connect || service.connect ? .meshService(named: service.name) : .service(named: service.name)
        let own: String? = service.place
        var places: [String] = service.failover.places(among: node.otherDatacenters).filter { $0 != own }
        if let own { places.insert(own, at: 0) }
        var silent: [(place: String, last: ReadView?)] = []
        for place in places {
            var rows: Rows = .noPeering
            if Place.peer(of: place) != nil {
                if !connect { rows = await Self.imported(topic.at(place), at: node, oldest: oldest, patience) }
            } else if caller.at(place).permits(.read(.service, service.name)) {
                rows = await Self.linked(topic, in: place, at: node, consistency, oldest: oldest, patience)
            } else {
                // A template can name any service. Only those that the caller may read get a view.
                (self.place, self.attempts) = (place, self.attempts + 1)
                continue
            }
            var (last, isSilent): (ReadView?, Bool) = (nil, false)
            switch rows {
            case .current(let view): self.search(view, of: place, service, connect: connect, for: caller)
            case .silent(let view): (last, isSilent) = (view, true)
            case .noPeering: if place == own { self.place = place } else { self.attempts += 1 }
            }
            switch TargetHealth(hasInstance: !self.instances.isEmpty, isSilent: isSilent) {
            case .healthy: return
            case .unknown: silent.append((place, last))
            case .unhealthy: break
            }
        }
        for (place, last) in silent where self.instances.isEmpty {
            self.search(last, of: place, service, connect: connect, for: caller)
        }
    }

    private static func imported(
        _ topic: ViewTopic, at node: any NodeAPI, oldest: Nanoseconds?, _ patience: Nanoseconds
    ) async -> Rows {
        do throws(ClusterError) {
            let view: ReadView = try await node.view(of: topic, timeout: patience).view
            return view.knownLeader ? .current(view) : .silent(view.isSilent(beyond: oldest) ? nil : view)
        } catch {
            return error.isNoPath ? .noPeering : .silent(nil)
        }
    }

    private static func linked(
        _ topic: ViewTopic, in datacenter: String, at node: any NodeAPI, _ consistency: Consistency,
        oldest: Nanoseconds?, _ patience: Nanoseconds
    ) async -> Rows {
        var (last, hasContact): (ReadView?, Bool) = (nil, false)
        do throws(ClusterError) {
            last = try await node.view(of: topic.at(datacenter), timeout: patience).view
            hasContact = last?.knownLeader ?? false
        } catch {
            hasContact = error == .tooManyViews
        }
        if consistency == .consistent || last?.lastContact ?? .zero > oldest ?? Nanoseconds(.max) { last = nil }
        if hasContact, consistency == .stale, let last { return .current(last) }
        if hasContact, case .here(let server) = node.answerer,
            let view = try? await server.catalog(of: datacenter).confirmedView(of: topic)
        {
            return .current(view)
        }
        return .silent(last)
    }

    private mutating func search(
        _ view: ReadView?, of place: String, _ service: PreparedQuery.Service, connect: Bool, for caller: Caller
    ) {
        self.place = place
        if place != service.place { self.attempts += 1 }
        guard let view else {
            self.isIncomplete = true
            return
        }
        let found: Prefiltered<[ServiceHealth]> = view.registry.instances(
            for: service, connect: connect, seenBy: caller.at(place))
        self.instances = found.value
        self.isReduced = self.isReduced || found.isReduced
        self.lastContact = max(self.lastContact, view.lastContact)
        self.knownLeader = self.knownLeader && view.knownLeader
    }
}

extension ReadView {
    /// True if a peer's rows are too old for a reader. No read can renew them, so they have no age while the peer answers.
    public func isSilent(beyond oldest: Nanoseconds?) -> Bool {
        guard let oldest else { return false }
        return !self.knownLeader && self.lastContact > oldest
    }
}
