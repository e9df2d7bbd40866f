import Dialing
import Units

// A model of `Transport`, and of the door of the far server.
extension World {
    private typealias Reply = (Result<Server, DialFailure>) -> Void

    private static let connectTimeout: Nanoseconds = .seconds(5)
    private static let idleTimeout: Nanoseconds = .seconds(10)

    /// The texts get shorter as they say more, so a ranking by length would show.
    static func failure(_ kind: DialFailure.Kind) -> DialFailure {
        DialFailure(kind, "\(kind)" + String(repeating: "..", count: DialFailure.Kind.allCases.count { $0 > kind } * 2))
    }

    /// Sends one request for a job. Nothing follows once the job is stopped.
    /// - Parameter hold: how long the far server waits before it responds.
    /// - Parameter arrival: runs at the far server, if that serves the request.
    func call(
        _ job: DialJob, from server: Server, use: Connection.Use, timeout: Nanoseconds, hold: Nanoseconds = .zero,
        arrival: @escaping (Server) -> Void = { _ in }, then: @escaping (Result<Server, DialFailure>) -> Void
    ) {
        guard let shell = server.shell, shell.jobs.contains(job) else { return }
        let connection: Connection = self.connection(to: job.address, for: use, of: shell)
        var isOver: Bool = false
        let reply: Reply = { result in
            if !exchange(&isOver, with: true), server.shell === shell, shell.jobs.contains(job) { then(result) }
        }
        self.after(min(timeout, Self.idleTimeout)) {
            if !isOver, timeout > Self.idleTimeout { connection.far = nil }
            reply(.failure(Self.failure(connection.far == nil ? .unreachable : .timedOut)))
        }
        let send: () -> Void = {
            if isOver { return }
            self.send(on: connection, from: server, hold: hold, arrival: arrival, reply)
        }
        if connection.far == nil { self.connect(connection, from: server, reply, then: send) } else { send() }
    }

    func connection(to address: String, for use: Connection.Use, of shell: Shell) -> Connection {
        if let known = shell.connections.first(where: { $0.address == address && $0.use == use }) { return known }
        let connection: Connection = .init(address, use)
        if use != .visit { shell.connections.append(connection) }
        return connection
    }

    private var transit: Nanoseconds { self.random.duration(from: .milliseconds(1), to: self.latency) }

    private func connect(
        _ connection: Connection, from server: Server, _ reply: @escaping Reply, then: @escaping () -> Void
    ) {
        let site: Site = self.other(than: self.site(of: server))
        let targets: [Server] = site.servers.filter {
            connection.address == site.balancer ? $0.isUp && !$0.hangs : $0.address == connection.address
        }
        guard let far = targets.isEmpty ? nil : self.pick(targets), !far.hangs, !server.cuts.contains(far.name),
            !far.cuts.contains(server.name)
        else { return self.after(Self.connectTimeout) { reply(.failure(Self.failure(.unreachable))) } }
        // A call may also wait for the transport's own backoff.
        let backoff: Nanoseconds = self.chance(30) ? self.random.below(.seconds(1)) : .zero
        self.after(backoff + self.transit + self.transit + self.transit) {
            if let kind = self.refusal(at: far, of: connection.use) { return reply(.failure(Self.failure(kind))) }
            if connection.far == nil { (connection.far, connection.isDead) = ((far, far.life), false) }
            then()
        }
    }

    private func refusal(at far: Server, of use: Connection.Use) -> DialFailure.Kind? {
        if !far.isUp { return .unreachable }
        if use == .visit { return nil }
        if !far.hasState { return .declined }
        switch self.site(of: far).record {
        case .open: return far.lags ? .disowned : nil
        case .suspended: return self.isPeering ? .disowned : .refused
        case .missing, .deleted, .ended: return .disowned
        }
    }

    private func send(
        on connection: Connection, from server: Server, hold: Nanoseconds, arrival: @escaping (Server) -> Void,
        _ reply: @escaping Reply
    ) {
        guard let (far, life) = connection.far else { return }
        func passes(_ sender: Server, _ receiver: Server) -> Bool {
            if sender.cuts.contains(receiver.name), self.chance(50) { connection.isDead = true }
            return !connection.isDead && !sender.cuts.contains(receiver.name) && !far.hangs
        }
        self.after(self.transit) {
            guard passes(server, far) else { return }
            let isBroken: Bool = far.life != life || self.refusal(at: far, of: connection.use) != nil
            // A peer responds only with a quorum.
            let isServed: Bool = !isBroken && (!self.isPeering || self.site(of: far).hasLeader(far))
            if isServed { arrival(far) }
            self.after((isServed ? hold : .zero) + self.transit) {
                guard passes(far, server) else { return }
                if isBroken { connection.far = nil }
                reply(isServed ? .success(far) : .failure(Self.failure(isBroken ? .unreachable : .declined)))
            }
        }
    }
}
