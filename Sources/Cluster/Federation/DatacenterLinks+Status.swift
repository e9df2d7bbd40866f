import Certificates
import ClusterAPI
import Dialing
import Succession
import Units

extension DatacenterLinks: DatacenterAPI {
    private var nearestFirst: [Contact] {
        self.contacts.map { (order: ($0.reach.roundTrip?.rawValue ?? .max, $0.link.name), contact: $0) }
            .sorted { $0.order < $1.order }.map(\.contact)
    }

    public var names: [String] { self.nearestFirst.map(\.link).filter { !$0.isSuspended }.map(\.name) }

    public var unreached: [String] {
        self.contacts.filter { contact in
            let reach: Reachability = contact.reach
            // A cut link counts as active until its probes time out.
            let isSilent: Bool = reach.lastContact.map { SystemClock.now().since($0) > .seconds(3) } ?? true
            return contact.link.isSuspended || isSilent || reach.state(at: SystemClock.now()) != .active
                || reach.best?.holdsCopy == true
        }.map(\.link.name).sorted()
    }

    public func forwarder(to name: String) -> (any HTTPForwarder)? { self.known?.contacts[name].map(FarCall.init) }

    public var statuses: [DatacenterStatus] {
        var own = DatacenterStatus(self.name, .local, isPrimary: self.known?.membership.primary == nil)
        (own.servers, own.copy) = (self.ports.ownServers, self.copyStatus)
        if self.ports.currentView?.knownLeader == false {
            own.lastError = "there is no leader, so the copy and the number of living servers stand still"
        }
        return [own] + self.farStatuses
    }

    public var farStatuses: [DatacenterStatus] {
        self.nearestFirst.map { contact in
            let (link, reach, now): (Link, Reachability, Instant) = (contact.link, contact.reach, SystemClock.now())
            var status = DatacenterStatus(
                link.name, link.isSuspended ? .suspended : reach.state(at: now), isPrimary: link.isPrimary)
            // Only the stored addresses outlast a restart.
            let alive: [String] = (reach.best?.own.servers ?? []).filter { server in
                // Without a leader, that catalog does not change.
                status.state == .leaderless && link.addresses.isEmpty
                    ? server.addresses.contains(where: reach.usable.contains) : server.isAlive
            }.map(\.id)
            status.servers = link.servers.map {
                var server: DatacenterStatus.Server = $0
                server.isAlive = alive.contains(server.id)
                return server
            }
            status.roundTripMs = reach.roundTrip.map { Double($0.rawValue / 1000) / 1000 }
            status.lastContactMs = reach.lastContact.map { now.since($0).rawValue / 1_000_000 }
            // One address of each server is enough.
            let reached: [DatacenterStatus.Server] = link.servers.filter {
                $0.addresses.contains(where: reach.usable.contains)
            }
            status.lastError =
                link.isSuspended
                ? "only a restored backup had this link: serai datacenter resume \(link.name) opens it"
                : reach.failure(besides: reached.flatMap(\.addresses) + (link.home?.formerServers ?? []))
            if let there = reach.best.flatMap({ AccessMode(rawValue: $0.access) }), there != self.access {
                status.warnings = ["\(link.name) has \(there.words), but \(self.name) has \(self.access.words)"]
            }
            if link.home?.formers.isEmpty == false {
                status.warnings.append(
                    "it is a copy, and the link returns to the original when that responds. If the original is lost, "
                        + "run serai operator raft take-over in \(link.name)")
            }
            if reach.best?.holdsCopy == true {
                status.warnings.append(
                    "its copy is held, so it gets no revocations: run serai datacenter accept in \(link.name)")
            }
            contact.reportViews(in: &status)
            return status
        }
    }

    public var keyWaits: [KeyStatus.Wait] {
        self.contacts.filter { !$0.link.isSuspended }.compactMap { contact in
            let reach: Reachability = contact.reach
            return self.ports.keyWait(
                for: contact.link.name, reach.state(at: SystemClock.now()), stored: reach.best?.storedPins ?? [],
                command: "serai datacenter list")
        }
    }
}

extension FederationPorts {
    /// Servers show certificates of the new CA from `switching` on. Each link must have stored its pin before that.
    public func keyWait(for place: String, _ state: DatacenterStatus.State, stored: [String], command: String)
        -> KeyStatus.Wait?
    {
        let authority: CertificateAuthority = self.authority
        let (node, pins): (String, Set<String>) = (DatacenterStatus.nodeName(of: place), Set(authority.trustedPins))
        switch authority.secret.step {
        case .switching: return nil
        case nil:
            let waits: Bool = state == .active && !pins.isSuperset(of: stored)
            return waits ? KeyStatus.Wait(node, isServer: false, "still trusts the old CA") : nil
        case .prepared, .sharing, .issuing:
            if pins.isSubset(of: stored) { return nil }
            let isMissing: Bool = state == .failing || state == .leaderless
            return KeyStatus.Wait(
                node, isServer: false,
                isMissing ? "can't store the new CA: \(command) shows why" : "has not stored the new CA yet",
                isMissing: isMissing)
        }
    }
}

extension AccessMode {
    fileprivate var words: String { self == .off ? "no access control" : "the default_policy \(self.rawValue)" }
}
