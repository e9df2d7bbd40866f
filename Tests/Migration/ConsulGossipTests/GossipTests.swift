import ConsulGossip
import Foundation
import MessagePack
import TestSupport
import Testing

struct GossipTests {
    private static func address(_ last: UInt8) throws -> GossipAddress {
        try #require(GossipAddress(host: [10, 0, 0, last], port: 8301))
    }

    private func row(_ name: String, _ last: UInt8, role: String = "node", state: UInt64 = 0) -> PackedValue {
        PackedValue([
            "Name": PackedValue(name), "Addr": .raw([10, 0, 0, last]), "Port": .unsigned(8301),
            "State": .unsigned(state),
            "Meta": .raw([255] + PackedValue(["role": PackedValue(role)]).encoded), "Incarnation": .unsigned(1),
        ])
    }

    /// It is `moved`, and knows a server and an agent.
    private func member() throws -> GossipMember {
        let meta = [255] + PackedValue(["role": PackedValue("node")]).encoded
        let stored = """
            {"name": "moved", "address": {"host": [10, 0, 0, 9], "port": 8301}, "meta": \(meta), "versions": [], "incarnation": 3}
            """
        let former = try JSONDecoder().decode(GossipState.self, from: Data(stored.utf8))
        var member = GossipMember(replacing: former, incarnation: 10, servers: [], seed: 1)
        member.merge([
            .null, self.row("server", 1, role: "consul"), self.row("agent", 2), self.row("dead", 3, state: 2),
        ])
        return member
    }

    private func message(_ kind: UInt8, _ fields: KeyValuePairs<String, PackedValue>) -> [UInt8] {
        [kind] + PackedValue(fields).encoded
    }

    @Test func onlyAProbeForThisMemberIsAnswered() throws {
        var member = try self.member()
        let sender = try Self.address(2)
        let answers = member.receive(
            self.message(0, ["SeqNo": .unsigned(7), "Node": PackedValue("moved")]), from: sender)
        #expect(answers.map(\.to) == [sender] && answers.map(\.message) == [self.message(2, ["SeqNo": .unsigned(7)])])
        #expect(member.receive(self.message(0, ["Node": PackedValue("earlier")]), from: sender).isEmpty)
    }

    @Test func aRumorOfItsDeathIsDeniedAtTheServersWithAHigherNumber() throws {
        var member = try self.member()
        let rumor = self.message(3, ["Incarnation": .unsigned(40), "Node": PackedValue("moved")])
        let denials = member.receive(rumor, from: try Self.address(2))
        #expect(member.own.incarnation == 41 && denials.allSatisfy { $0.message.first == 4 })
        #expect(Set(denials.map(\.to)) == [try Self.address(1), try Self.address(2)])
        #expect(member.receive(rumor, from: try Self.address(2)).count == 1 && member.own.incarnation == 41)
    }

    @Test func aRumorAboutAnotherMemberReachesItOnce() throws {
        var member = try self.member()
        let rumor = self.message(3, ["Incarnation": .unsigned(1), "Node": PackedValue("agent")])
        #expect(member.receive(rumor, from: try Self.address(1)).map(\.to).contains(try Self.address(2)))
        #expect(member.receive(rumor, from: try Self.address(1)).isEmpty)
    }

    @Test func itProbesOnlyMembersForOthers() throws {
        var member = try self.member()
        for (last, count) in [(UInt8(2), 1), (77, 0)] {
            let wish = self.message(
                1, ["Target": .raw([10, 0, 0, last]), "Port": .unsigned(8301), "Node": PackedValue("agent")])
            #expect(member.receive(wish, from: try Self.address(1)).count == count)
        }
    }

    @Test func aPacketIsUnpackedThroughItsChecksumItsCompressionAndItsParts() {
        // A compound of [8, 1, 1, 1] and [8]. The code 265 is the newest of the table.
        let codes = [256, 7, 2, 0, 4, 0, 1, 8, 1, 265, 8, 257]
        var bytes = [UInt8](repeating: 0, count: (9 * codes.count + 7) / 8)
        for bit in 0..<9 * codes.count { bytes[bit / 8] |= UInt8(codes[bit / 9] >> (bit % 9) & 1) << (bit % 8) }
        let packet = [12, 0, 0, 0, 0] + self.message(9, ["Algo": .unsigned(0), "Buf": .raw(bytes)])
        #expect(GossipWire(keys: []).messages(inPacket: packet) == [[8, 1, 1, 1], [8]])
        #expect(GossipWire(keys: [Array(repeating: 1, count: 16)]).messages(inPacket: packet).isEmpty)
    }

    @Test func randomPacketsNeverLowerItsNumberOrReachStrangers() throws {
        var (member, random) = (try self.member(), SeededGenerator(seed: 2))
        let known = Set(try [1, 2].map(Self.address))
        for _ in 0..<20_000 {
            var packet = self.message(
                UInt8(random.below(13)), ["Node": PackedValue("moved"), "Buf": .raw([0, 1, 2, 3])])
            for _ in 0..<random.below(4) { packet[random.below(packet.count)] = UInt8(random.below(256)) }
            _ = try? GossipWire(keys: []).message(inStream: packet)
            for message in GossipWire(keys: []).messages(inPacket: packet) {
                #expect(known.isSuperset(of: member.receive(message, from: try Self.address(1)).map(\.to)))
            }
        }
        #expect(member.own.incarnation >= 10)
    }
}
