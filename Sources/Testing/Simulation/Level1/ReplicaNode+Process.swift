import Protocol
import Raft
import RaftInvariants
import Replica
import SwiftProtobuf
import Transport
import Units

// The process around the replica, and messages from other processes.
extension ReplicaNode {
    func makeProcess(around replica: Replica) {
        let hasServer = self.world.level >= 2
        guard hasServer || self.world.options.serversMove else { return }
        let time = ServerTime(
            world: self.world, slot: self.slot, epoch: self.epoch, rate: self.clock.rate,
            seed: self.world.nodeRandom.next(), clock: { [unowned self] in self.localNow })
        self.time = time
        if self.world.options.serversMove { self.peers = SimulatedPeers(node: self, world: self.world, time: time) }
        if hasServer { self.server = SimulatedServer(node: self, world: self.world, time: time, replica: replica) }
    }

    func endProcess() {
        self.peers?.end()
        if let server = self.server {
            server.end()
        } else {
            self.time?.stop()
            self.time?.end()
        }
        self.peers = nil
        self.server = nil
        self.time = nil
    }

    // MARK: - Messages

    func receive(_ sent: Raft.Message, frame: [UInt8], from slot: Int) {
        guard let message = Self.decode(frame) else {
            self.world.record(.corrupted, slot: self.slot, peer: slot, note: "refused")
            return
        }
        if message != sent { self.invariants.fail("I19", "a message changed on the wire: \(sent)") }
        if self.server?.refuses(message.from) == true { return }
        if message.to == self.id { self.handle(.message(message)) } else { self.checkIgnored(message) }
    }

    /// A message for the server that had this address before. The product's transport already drops it. The replica must
    /// ignore it too.
    private func checkIgnored(_ message: Raft.Message) {
        guard var replica = self.replica else { return }
        let before = replica.raft.observedStatus
        var directives: [ReplicaDirective] = []
        replica.step(.message(message), at: self.localNow, wallTime: self.wallTime, into: &directives)
        let isSilent = directives.allSatisfy { if case .trace(.ignored) = $0 { true } else { false } }
        if !isSilent || replica.raft.observedStatus != before {
            self.invariants.fail("I27", "s\(self.slot) takes a message that was for \(message.to): \(message)")
        }
    }

    static func encode(_ message: Raft.Message) -> [UInt8]? {
        guard let bytes: [UInt8] = try? RaftWire.encode(message).serializedBytes() else { return nil }
        let checksum = CRC32C.checksum(bytes)
        return [0, 8, 16, 24].map { UInt8(truncatingIfNeeded: checksum >> $0) } + bytes
    }

    private static func decode(_ frame: [UInt8]) -> Raft.Message? {
        guard frame.count >= 4 else { return nil }
        let checksum = (0..<4).reduce(UInt32(0)) { $0 | UInt32(frame[$1]) << UInt32(8 * $1) }
        let bytes = Array(frame.dropFirst(4))
        guard CRC32C.checksum(bytes) == checksum, let wire = try? PeerRaftMessage(serializedBytes: bytes) else {
            return nil
        }
        return try? RaftWire.decode(wire)
    }
}
