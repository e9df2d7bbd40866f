import Certificates
import ClusterAPI
import Logging
import NodeParts
import Protocol
import Registry
import Synchronization
import Transport
import Units

// The shell around `LinkCore`. One task handles all inputs, so its events reach everybody in order.
extension AgentLink {
    enum Input: Sendable {
        case tick
        case lookedUp(UInt64, [String])
        case answered(UInt64, Result<PeerResponse, TransportError>)
        case lost(String, reason: String)
        case observe(@Sendable (LinkEvent) -> Void)
    }

    /// Calls `observer` with the link's present standing, and then with each event. It must return quickly.
    public func observe(_ observer: @escaping @Sendable (LinkEvent) -> Void) {
        self.inputs.continuation.yield(.observe(observer))
    }

    /// Runs until cancelled.
    func keepLease(_ connections: Connections) async {
        var observers: [@Sendable (LinkEvent) -> Void] = [{ [views = self.views] in views.handle($0) }]
        var timer: (due: Instant, task: Task<Void, Never>)?
        defer { timer?.task.cancel() }
        for directive in self.state.withLock({ $0.core.start(at: SystemClock.now()) }) {
            self.obey(directive, connections, observers)
        }
        self.inputs.continuation.yield(.tick)
        for await input in self.inputs.stream {
            if case .observe(let observer) = input {
                observer(self.state.withLock { $0.core.standing })
                observers.append(observer)
            }
            if let wait = self.settings.beforeSearch,
                self.state.withLock({ $0.core.beginsRound(at: SystemClock.now()) })
            {
                await wait()
            }
            let now: Instant = SystemClock.now()
            if self.state.withLock({ $0.core.needsCandidates(at: now) }) { self.findCandidates() }
            let shownIndex: LogIndex = self.views.shownIndex
            let (directives, deadline, warning): ([LinkCore.Directive], Instant?, String?) = self.state.withLock {
                $0.core.note(shown: shownIndex)
                $0.core.wallClockOffset = SystemClock.wallTime() &- SystemClock.now().rawValue
                return (
                    Self.step(&$0.core, input, at: now), $0.core.nextDeadline,
                    $0.renewalTimes.warning(connections.security.credentials, now: .now())
                )
            }
            if let warning { self.logger.warning("\(warning)") }
            for directive in directives { self.obey(directive, connections, observers) }
            if case .tick = input { timer?.due = .start }
            guard let deadline, deadline != timer?.due else { continue }
            timer?.task.cancel()
            timer = (deadline, self.tick(after: deadline.since(now)))
        }
    }

    private static func step(_ core: inout LinkCore, _ input: Input, at now: Instant) -> [LinkCore.Directive] {
        switch input {
        case .tick, .observe: core.tick(at: now)
        case .lookedUp(let number, let places): core.lookedUp(number, places: places, at: now)
        case .answered(let number, let result): core.answered(number, result, at: now)
        case .lost(let address, let reason): core.lost(address, reason: reason, at: now)
        }
    }

    private func tick(after time: Nanoseconds) -> Task<Void, Never> {
        Task { [inputs = self.inputs.continuation] in
            if (try? await Task.sleep(nanoseconds: time.rawValue)) != nil { inputs.yield(.tick) }
        }
    }

    private func obey(
        _ directive: LinkCore.Directive, _ connections: Connections, _ observers: [@Sendable (LinkEvent) -> Void]
    ) {
        let inputs: AsyncStream<Input>.Continuation = self.inputs.continuation
        switch directive {
        case .lookUp(let name, let number):
            Task { inputs.yield(.lookedUp(number, await ResolvedAddresses.of([name]).found)) }
        case .askLease(let address, let isFirst, let number):
            Task { inputs.yield(.answered(number, await self.askLease(of: address, isFirst: isFirst, connections))) }
        case .close(let address):
            if self.state.withLock({ $0.standIn != address && $0.core.retiring[address] == nil }) {
                connections.pool.close(address)
            }
        case .announce(let event):
            if case .using(let address) = event {
                self.logger.info("using a server", metadata: ["address": "\(address)"])
                self.state.withLock { $0.dismissStandIn() }
            }
            if event == .away { self.storeHome() }
            for observer in observers { observer(event) }
            if case .renewed = event { break }
            self.wakeCalls()
        case .maintain(let server): self.maintenanceRequests.continuation.yield(server)
        case .trace(let trace): self.log(trace)
        }
    }

    func askLease(of address: String, isFirst: Bool, _ connections: Connections) async -> Result<
        PeerResponse, TransportError
    > {
        var request: PeerRequest = .init()
        request.leaseKeep.node = self.settings.nodeName
        request.leaseKeep.nodeID = self.nodeID.rawValue
        request.leaseKeep.isFirst = isFirst
        if let coordinate = self.coordinates.coordinate { request.leaseKeep.coordinate = coordinate.message }
        do throws(TransportError) {
            let time: Nanoseconds = self.state.withLock { $0.core.answerTime }
            var response: PeerResponse
            do throws(TransportError) {
                response = try await connections.pool.callNotingLoad(request, to: address, timeout: time)
            } catch {
                self.noteNoLease(at: address, error)
                throw error
            }
            if response.error.isEmpty {
                try self.demandHome(response, at: address, connections.pool)
            } else {
                self.noteNoLease(at: address, nil)
            }
            if !response.ack.moveTo.isEmpty, self.state.withLock({ $0.singleAttempts > 0 }) { response.ack.moveTo = "" }
            if response.ack.hasFailed_p { self.state.withLock { $0.hasFailed = true } }
            let servers: [String] = Array(response.ack.servers.prefix(32))
            if response.error.isEmpty, !servers.isEmpty, self.state.withLock({ $0.heardServers != servers }) {
                self.learn(servers)
            }
            if self.settings.hasCoordinates, response.error.isEmpty {
                self.coordinates.begin(at: response.ack.hasCoordinate ? Coordinate(response.ack.coordinate) : nil)
            }
            if response.error.isEmpty {
                self.state.withLock {
                    ($0.trust.step, $0.hasRemovals) = (response.ack.trustStep, response.ack.removalsWait)
                    $0.datacenters = response.ack.datacenters
                    $0.peers = response.ack.farAges.keys.compactMap(Place.peer).sorted()
                    $0.primary = response.ack.primaryDatacenter
                }
                self.learn(shutOut: response.ack.shutOut.suffix(GenerationGate.ignoredMax).map { NodeID($0) })
            }
            return .success(response)
        } catch {
            return .failure(error)
        }
    }

    private func log(_ trace: LinkCore.Trace) {
        switch trace {
        case .lost(let address, let reason):
            self.logger.info(
                "lost the connection to the server", metadata: ["address": "\(address)", "reason": "\(reason)"])
        case .leaving(let address, let reason):
            self.logger.info("looking for another server", metadata: ["address": "\(address)", "reason": "\(reason)"])
        case .notAccepted(let address, let reason):
            self.logger.warning(
                "the connection to a server is refused: this agent can't use it",
                metadata: ["address": "\(address)", "reason": "\(reason)"])
        case .noServer(let reason):
            self.logger.warning(
                "no server can be used: proxies and stale reads get no changes", metadata: ["reason": "\(reason)"])
        case .newHistory(let before, let after):
            self.logger.warning(
                "the servers have another history, as after a restore: this agent drops its views and permissions, and starts anew",
                metadata: [
                    "history": "\(after.history?.description ?? "new")", "index": "\(after.applied)",
                    "former_history": "\(before.history?.description ?? "unknown")",
                    "former_index": "\(before.applied)",
                ])
        }
    }

    /// Renews the certificate. That may be slow, so the lease does not wait for it. Runs until cancelled.
    func maintain(_ connections: Connections) async {
        var (wanted, wasInCatalog): (ServedNames?, Bool) = (nil, false)
        for await server in self.maintenanceRequests.stream {
            await self.lookForFormerCluster()
            let credentials: NodeCredentials = connections.security.credentials
            let names: ServedNames =
                wanted
                ?? ServedNames(
                    of: credentials.identity, datacenter: self.settings.datacenter, wishes: self.settings.servedNames)
            wanted = names
            let isDue: Bool = self.state.withLock {
                // The names and addresses of the node that this one replaces are free now.
                if $0.core.isInCatalog, !wasInCatalog { $0.renewalTimes = RenewalTimes() }
                wasInCatalog = $0.core.isInCatalog
                return $0.trust.attemptIsDue(credentials, at: SystemClock.now())
                    || $0.renewalTimes.attemptIsDue(credentials, names: names, now: .now())
            }
            if isDue { await self.renew(connections, at: server) }
        }
    }
}
