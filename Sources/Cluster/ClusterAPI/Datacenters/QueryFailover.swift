import AccessPolicy
import PreparedQueries
import Registry
import Units

/// The search of a prepared query in other datacenters. The first one with an instance ends it.
public struct QueryFailover: Sendable {
    /// The last one that was tried. Nil if the query names no linked one.
    public private(set) var datacenter: String?
    public private(set) var attempts: Int = 0
    public private(set) var instances: [ServiceHealth] = []
    /// True if the caller may not see some instances.
    public private(set) var isReduced: Bool = false
    /// True if a datacenter was passed over, because its rows are unknown or too old.
    public private(set) var isIncomplete: Bool = false
    /// The age of the oldest rows that were searched, and whether all of them are followed at a datacenter with a leader.
    public private(set) var lastContact: Nanoseconds = .zero
    public private(set) var knownLeader: Bool = true

    /// Marks a response without instances for which `isIncomplete` is true.
    public static let incompleteHeader: String = "X-Serai-Failover-Incomplete"

    /// Datacenters without contact come last, with their last rows.
    /// - Parameters:
    ///   - consistency: with `.consistent`, the last rows don't count.
    ///   - oldest: the greatest age of the last rows. Nil for any.
    public init(
        _ service: PreparedQuery.Service, connect: Bool = false, for caller: Caller, at server: any ServerAPI,
        _ consistency: Consistency, oldest: Nanoseconds?
    ) async {
        let topic: ViewTopic =
            connect || service.connect ? .meshService(named: service.name) : .service(named: service.name)
        var silent: [(name: String, last: ReadView?)] = []
        for name in service.failover.order(among: server.otherDatacenters) where self.instances.isEmpty {
            // A template can name any service. Only those that the caller may read get a view.
            guard caller.at(name).permits(.read(.service, service.name)) else {
                (self.datacenter, self.attempts) = (name, self.attempts + 1)
                continue
            }
            var (last, hasContact): (ReadView?, Bool) = (nil, false)
            do throws(ClusterError) {
                last = try await server.view(of: topic.at(name), timeout: .seconds(2)).view
                hasContact = last?.knownLeader ?? false
            } catch {
                hasContact = error == .tooManyViews
            }
            if consistency == .consistent || last?.lastContact ?? .zero > oldest ?? Nanoseconds(.max) { last = nil }
            var current: ReadView? = hasContact && consistency == .stale ? last : nil
            if hasContact, current == nil { current = try? await server.catalog(of: name).confirmedView(of: topic) }
            if let current {
                self.noteAge(of: current)
                self.note(current.registry.instances(for: service, connect: connect, seenBy: caller.at(name)), in: name)
            } else {
                silent.append((name, last))
            }
        }
        for (name, last) in silent where self.instances.isEmpty {
            if let last { self.noteAge(of: last) }
            self.note(last?.registry.instances(for: service, connect: connect, seenBy: caller.at(name)), in: name)
        }
    }

    private mutating func noteAge(of view: ReadView) {
        self.lastContact = max(self.lastContact, view.lastContact)
        self.knownLeader = self.knownLeader && view.knownLeader
    }

    private mutating func note(_ found: Prefiltered<[ServiceHealth]>?, in name: String) {
        (self.datacenter, self.attempts, self.instances) = (name, self.attempts + 1, found?.value ?? [])
        self.isReduced = self.isReduced || found?.isReduced == true
        self.isIncomplete = self.isIncomplete || found == nil
    }
}
