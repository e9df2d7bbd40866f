import Certificates
import Logging
import NIOConcurrencyHelpers
import NIOCore
import Units

/// The outgoing connections of this process: one for each address, and a second one while clients need it (`TrafficClass`).
public final class PeerPool: Sendable {
    private struct State: Sendable {
        var connections: [PeerAddress: PeerConnection] = [:]
        /// The same connections by the requested text, so that sending a message needs no parsing.
        var byText: [String: PeerConnection] = [:]
        /// The connections for the calls of clients, by the requested text.
        var forClients: [String: PeerConnection] = [:]
        var isShutDown = false

        /// Several spellings may mean the same address. At most `limit` of them are remembered.
        mutating func note(_ connection: PeerConnection, as text: String, limit: Int) {
            if self.byText.count < limit { self.byText[text] = connection }
        }
    }

    private let state = NIOLockedValueBox(State())
    public let group: any EventLoopGroup
    private let clientGroup: any EventLoopGroup
    private let surroundings: PeerConnection.Surroundings

    /// `events` is called on event loops and must return quickly. It reports only the cluster's connections.
    /// - Parameter clientGroup: for the connections of clients' calls. Nil for `group`.
    public init(
        security: TransportSecurity, local: LocalPeer, group: any EventLoopGroup,
        clientGroup: (any EventLoopGroup)? = nil,
        settings: TransportSettings = TransportSettings(), logger: Logger,
        events: @escaping @Sendable (PeerEvent) -> Void = { _ in }
    ) throws(TransportError) {
        if let complaint = settings.complaint { throw .invalidSetting(complaint) }
        self.group = group
        self.clientGroup = clientGroup ?? group
        self.surroundings = PeerConnection.Surroundings(
            security: security, local: local, settings: settings, logger: logger, events: events,
            serverName: security.identity.role == .server ? .servers : nil)
    }

    private init(_ surroundings: PeerConnection.Surroundings, on group: any EventLoopGroup) {
        (self.surroundings, self.group, self.clientGroup) = (surroundings, group, group)
    }

    /// A pool for the servers of another cluster. Both ends serve it on the event loops of clients.
    public func linking(_ trust: LinkTrust) -> PeerPool {
        let own: PeerConnection.Surroundings = self.surroundings
        let surroundings = PeerConnection.Surroundings(
            security: own.security,
            local: LocalPeer(featureLevel: own.local.featureLevel, clusters: own.local.clusters),
            settings: own.settings,
            logger: own.logger, events: { _ in }, serverName: .clients, link: trust)
        return PeerPool(surroundings, on: self.clientGroup)
    }

    /// The connection to `address` (`host:port`). It is opened if necessary and kept open until `close`.
    public func connection(to address: String) throws(TransportError) -> PeerConnection {
        if let known = self.state.withLockedValue({ $0.byText[address] }) { return known }
        let parsed = try PeerAddress(address)
        let limit = self.surroundings.settings.poolConnectionsMax
        let result = self.state.withLockedValue { state -> Result<(PeerConnection, isNew: Bool), TransportError> in
            if state.isShutDown { return .failure(.shutDown) }
            if let connection = state.connections[parsed] {
                state.note(connection, as: address, limit: limit)
                return .success((connection, isNew: false))
            }
            guard state.connections.count < limit else {
                return .failure(.overloaded("more than \(limit) peers"))
            }
            let connection = PeerConnection(parsed, on: self.group.next(), self.surroundings)
            state.connections[parsed] = connection
            state.note(connection, as: address, limit: limit)
            return .success((connection, isNew: true))
        }
        let (connection, isNew) = try result.get()
        if isNew { connection.start() }
        return connection
    }

    /// The connection for one call. Don't keep it: it may be closed when it is unused.
    public func connection(to address: String, for traffic: TrafficClass) throws(TransportError) -> PeerConnection {
        switch traffic {
        case .cluster: return try self.connection(to: address)
        case .urgent:
            let first: PeerConnection = try self.connection(to: address)
            return first.hasSpareRoom ? first : try self.clientConnection(to: address)
        case .clients:
            let second: PeerConnection = try self.clientConnection(to: address)
            // A server may accept no more connections, for example for lack of file descriptors.
            guard second.keepsFailing, let first = self.state.withLockedValue({ $0.byText[address] }),
                first.remote != nil, first.hasSpareRoom
            else { return second }
            second.demand()
            return first
        }
    }

    private func clientConnection(to address: String) throws(TransportError) -> PeerConnection {
        if let known = self.state.withLockedValue({ $0.forClients[address] }) { return known }
        var surroundings: PeerConnection.Surroundings = self.surroundings
        surroundings.events = { _ in }
        surroundings.serverName = .clients
        let limit: Int = surroundings.settings.poolConnectionsMax
        let fresh = PeerConnection(try PeerAddress(address), on: self.clientGroup.next(), surroundings)
        let result: Result<PeerConnection, TransportError> = self.state.withLockedValue { state in
            if state.isShutDown { return .failure(.shutDown) }
            if let known = state.forClients[address] { return .success(known) }
            guard state.forClients.count < limit else { return .failure(.overloaded("more than \(limit) peers")) }
            state.forClients[address] = fresh
            return .success(fresh)
        }
        let connection: PeerConnection = try result.get()
        if connection === fresh {
            fresh.start()
            self.closeWhenUnused(fresh, address, afterCall: 0)
        }
        return connection
    }

    /// The check runs on the connection's event loop. So a call that comes during it is not sent, and can be repeated.
    private func closeWhenUnused(_ connection: PeerConnection, _ address: String, afterCall known: UInt64) {
        connection.eventLoop.scheduleTask(in: self.surroundings.settings.unusedTimeout.timeAmount) {
            let (open, last): (Int, UInt64) = connection.state.withLockedValue { ($0.calls.count, $0.calls.lastNumber) }
            if open > 0 || last != known { return self.closeWhenUnused(connection, address, afterCall: last) }
            self.state.withLockedValue { if $0.forClients[address] === connection { $0.forClients[address] = nil } }
            connection.close()
        }
    }

    /// Closes the connections to an address and removes them from the pool.
    public func close(_ address: String) {
        guard let parsed = try? PeerAddress(address) else { return }
        let connections: [PeerConnection] = self.state.withLockedValue { state in
            state.byText = state.byText.filter { $0.value.address != parsed.description }
            var removed: [PeerConnection] = state.forClients.values.filter { $0.peerAddress == parsed }
            state.forClients = state.forClients.filter { $0.value.peerAddress != parsed }
            if let first = state.connections.removeValue(forKey: parsed) { removed.append(first) }
            return removed
        }
        for connection in connections { connection.close() }
    }

    /// The addresses of all connections, established or not, sorted.
    public var addresses: [String] {
        self.state.withLockedValue { $0.connections.keys.map(\.description) }.sorted()
    }

    /// Closes all connections. The pool can't be used afterwards.
    public func shutdown() {
        let connections = self.state.withLockedValue { state in
            state.isShutDown = true
            state.byText.removeAll()
            defer { (state.connections, state.forClients) = ([:], [:]) }
            return Array(state.connections.values) + state.forClients.values
        }
        for connection in connections { connection.close() }
    }
}
