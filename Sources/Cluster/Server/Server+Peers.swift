import Certificates
import ClusterAPI
import Logging
import NodeParts
import Protocol
import Raft
import Replica
import Sockets
import Synchronization
import Transport
import Units

// The connections and the configuration of this server, for `PeerSearch`.
extension Server: PeerSearchPorts {
    public var ownAddress: String { self.settings.address }

    public var standing: PeerHealth {
        self.loop.published.withLock {
            PeerHealth(
                configuration: $0.configuration, isLeader: $0.isLeader, knowsLeader: $0.isLeader || $0.leader != nil)
        }
    }

    func introduce(_ peer: RemotePeer) {
        guard let before = self.peers.introduce(peer) else { return }
        self.logger.notice(
            "a server has a new address",
            metadata: ["name": "\(peer.identity.name)", "from": "\(before)", "to": "\(peer.rpcAddress)"])
    }

    public func server(at address: String) -> NodeID? {
        (try? self.pool.connection(to: address))?.remote?.identity.nodeID
    }

    public var connectedAddresses: [String] { self.pool.addresses }
    public func close(_ address: String) { self.pool.close(address) }

    public func places(_ addresses: [String]) async -> [String] {
        let found = self.settings.search?.look(logger: self.logger).addresses ?? []
        return await ResolvedAddresses.of(self.joinAddresses.withLock { $0 } + addresses + found).found
    }

    private static let probeTimeout = Nanoseconds.seconds(1)

    public func servers(knownAt address: String) async -> [String] {
        (try? await self.meet(address, within: Self.probeTimeout)) ?? []
    }

    public func record(_ moved: [Member]) async {
        let reason = await self.administerHere(.change(MembershipChange(readdress: moved)), timeout: .seconds(5))
        let list = moved.map { "\($0.name) \($0.address)" }.joined(separator: ", ")
        if let reason {
            self.logger.debug(
                "new addresses are not written yet", metadata: ["reason": "\(reason)", "servers": "\(list)"])
        } else {
            self.logger.notice("the configuration has new addresses", metadata: ["servers": "\(list)"])
        }
    }
}

extension Server {
    /// The state of the other servers as this server knows it while there is no leader.
    func contacts(_ status: PeerRaftStatus) -> [PeerPeerProgress] {
        let now = SystemClock.now()
        return status.configuration.configuration.allMembers.map { member in
            var progress = PeerPeerProgress()
            progress.id = member.id.rawValue
            if member.id == self.nodeID {
                progress.matchIndex = status.lastIndex
            } else {
                progress.lastContactMs = self.peers.silence(of: member.id, at: now).rawValue / 1_000_000
            }
            return progress
        }
    }

    /// Asks which server is at an address.
    /// - Returns: the addresses of the servers that it knows.
    private func meet(_ address: String, within time: Nanoseconds) async throws(TransportError) -> [String] {
        var request = PeerRequest()
        request.probe.nodeID = self.nodeID.rawValue
        request.probe.name = self.identity.nodeName
        request.probe.address = self.settings.address
        request.probe.expect = UInt32(clamping: self.settings.expect)
        let response = try await self.pool.call(request, to: address, timeout: time)
        guard case .probe(let answer) = response.kind else { return [] }
        return answer.configuration.configuration.allMembers.map(\.address).filter { !$0.isEmpty }
    }

    /// Asks at an address now. If a server of this cluster answers, later searches include the address.
    public func join(_ address: String) async throws(TransportError) {
        let places = try await NameLookups.shared.places(of: address, within: JoinTimes.lookup)
        var failure = TransportError.unknownHost(address, reason: "it has no address")
        defer { PeerSearch(self).close(Set(places)) }
        for place in places {
            do throws(TransportError) {
                _ = try await self.meet(place, within: JoinTimes.answer)
                self.remember(address)
                return
            } catch .thisNode {
                // This server's own address is valid like any other, but tells nothing new.
                return
            } catch {
                failure = error
            }
        }
        throw failure
    }

    private static let joinAddressesMax = 64

    private func remember(_ address: String) {
        self.life.withLock { $0.bootstrapper?.learn(address) }
        self.joinAddresses.withLock { addresses in
            if addresses.count < Self.joinAddressesMax, !addresses.contains(address) { addresses.append(address) }
        }
    }
}
