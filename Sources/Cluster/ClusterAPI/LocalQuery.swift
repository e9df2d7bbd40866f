import AccessPolicy
import PreparedQueries
import Registry
import Units

/// The rows with which a client agent executes a prepared query from its views. Servers execute queries while they can, because only
/// they know all distances. The agent makes this value for each request anyway, so that it has the views in an outage.
public struct LocalQuery: Sendable {
    /// Nil if no query has the name.
    public private(set) var query: PreparedQuery?
    /// The caller whose rights count: the query's token, or else the asker.
    public private(set) var caller: Caller
    /// The rows of the query's service. The age also counts that of the query.
    public private(set) var view: ReadView
    /// Nil unless the query names other places, and finds nothing here.
    public private(set) var failover: QueryFailover?

    /// How long an agent that has the rows waits for a server. It needs 7 s to notice a silent one, and DNS clients give up sooner.
    public static let patience: Nanoseconds = .seconds(1)

    /// Nil if the views can't tell the result.
    /// - Parameters:
    ///   - oldest: the greatest age of the views. Nil for any.
    ///   - now: seconds since 1970.
    ///   - isAway: true if a request to the servers has just failed. The views notice that later.
    ///   - ownRows: lays the node's registrations over the last known rows, while no leader is known.
    public init?(
        named name: String, connect: Bool = false, for asker: Caller, at node: any NodeAPI, oldest: Nanoseconds?,
        now: UInt64, timeout: Nanoseconds, isAway: Bool = false,
        ownRows: @Sendable (ViewTopic, Registry?) async -> Registry? = { _, _ in nil }
    ) async {
        // The down policy `deny` must also end what the tokens of queries show.
        guard asker !== Caller.nobody, let all = try? await node.view(of: .preparedQueries, timeout: timeout).view,
            all.lastContact <= oldest ?? Nanoseconds(.max)
        else { return nil }
        self.caller = asker
        self.view = ReadView(registry: Registry(), lastContact: all.lastContact, knownLeader: all.knownLeader)
        do { self.query = try all.registry.preparedQuery(named: name) } catch { return nil }
        guard let query = self.query else { return }
        if !query.token.isEmpty, !asker.isUnlimited {
            // Servers send the token's rights in its place.
            guard let own = Caller(wire: Array(query.token.utf8)), !own.isExpired(at: now * 1_000_000_000) else {
                return nil
            }
            self.caller = own
        }
        let service: PreparedQuery.Service = query.service
        if service.peer.isEmpty {
            let topic: ViewTopic =
                connect || service.connect ? .meshService(named: service.name) : .service(named: service.name)
            guard node.offersView(of: topic, to: self.caller) else { return nil }
            let rows: ReadView? = try? await node.view(of: topic, timeout: timeout).view
            let age: Nanoseconds = max(all.lastContact, rows?.lastContact ?? .zero)
            let knowsLeader: Bool = !isAway && all.knownLeader && rows?.knownLeader ?? true
            let own: Registry? = knowsLeader ? nil : await ownRows(topic, rows?.registry)
            guard let registry = own ?? rows?.registry, age <= oldest ?? age else { return nil }
            self.view = ReadView(registry: registry, lastContact: age, knownLeader: knowsLeader)
            if rows != nil, service.failover == PreparedQuery.Failover() { return }
            if !registry.instances(for: service, connect: connect, seenBy: self.caller).value.isEmpty { return }
            // The node's own rows can't show that no other node has an instance.
            if rows == nil { return nil }
        }
        self.failover = await QueryFailover(
            service, connect: connect, for: self.caller, at: node, .stale, oldest: oldest, patience: .zero)
    }
}
