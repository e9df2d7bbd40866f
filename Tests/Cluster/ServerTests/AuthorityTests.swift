import Certificates
import FoundationEssentials
import Protocol
import Registry
import Server
import Testing
import Units

/// An agent may write only its own node's registrations.
@Suite struct AuthorityTests {
    private let agent: NodeIdentity

    init() throws {
        self.agent = try NodeIdentity(
            clusterID: "0b0f5f0a-51fd-4a3c-8f0e-0c6a1d1c9d10", role: .agent, name: "agent-1",
            nodeID: NodeID(0x8000_0001))
    }

    private func mayWrite(_ change: (inout LogCommand) -> Void) -> Bool {
        var command = LogCommand()
        change(&command)
        return Server.concernsOwnNode(command, of: self.agent)
    }

    @Test func anAgentRegistersAndDeregistersItsOwnNode() {
        #expect(
            self.mayWrite {
                $0.register.node.name = "agent-1"
                $0.register.node.id = self.agent.nodeID.uuid
                $0.register.service.name = "web"
                $0.register.checks = [LogCheck()]
            })
        #expect(self.mayWrite { $0.deregister.node = "agent-1" })
    }

    @Test func anAgentRegistersNothingForAnotherNode() {
        #expect(!self.mayWrite { $0.register.node.name = "agent-2" })
        #expect(!self.mayWrite { $0.deregister.node = "server-1" })
        #expect(
            !self.mayWrite {
                $0.register.node.name = "agent-1"
                var check = LogCheck()
                check.node = "agent-2"
                $0.register.checks = [check]
            })
    }

    @Test func anAgentCanNotTakeAnotherNodesID() {
        #expect(
            !self.mayWrite {
                $0.register.node.name = "agent-1"
                $0.register.node.id = NodeID(0x8000_0002).uuid
            })
    }

    @Test func oneForeignCommandSpoilsABatch() {
        var own = LogCommand()
        own.deregister.node = "agent-1"
        var foreign = LogCommand()
        foreign.kvPut.key = .init("k".utf8)
        #expect(self.mayWrite { $0.batch.commands = [own, own] })
        #expect(!self.mayWrite { $0.batch.commands = [own, foreign] })
    }

    @Test func anAgentRemovesNothingOfAnotherMachineThatHasItsName() throws {
        var registry = Registry()
        var own = LogEnvelope()
        own.format = 1
        own.command.register.node.name = "agent-1"
        own.command.register.node.id = self.agent.nodeID.uuid
        own.command.register.node.address = "10.0.0.1"
        var foreign = own
        foreign.command.register.node.id = NodeID(0x8000_0002).uuid
        var node = LogCommand()
        node.deregister.node = "agent-1"
        var service = node
        service.deregister.serviceID = "web"
        var check = node
        check.deregister.checkID = "c"
        var batch = LogCommand()
        batch.batch.commands = [service, check]
        _ = try registry.apply(foreign, at: registry.appliedIndex.next, term: Term(1))
        for command in [node, service, check, batch] {
            #expect(!Server.mayWrite(command, self.agent, in: registry))
        }
        // Without its id, or without an update of the node, a registration would write into the other machine's rows.
        var (nameless, skipping) = (own.command, own.command)
        nameless.register.node.id = ""
        skipping.register.skipNodeUpdate = true
        for command in [nameless, skipping] { #expect(!Server.mayWrite(command, self.agent, in: registry)) }
        // Without the check of its agent, the other node would leave its services to this one.
        #expect(!Server.mayWrite(own.command, self.agent, in: registry))
        // The agent gets the name when the other machine's agent is gone. Before that, such a batch would only remove.
        var mixed = LogCommand()
        mixed.batch.commands = [service, own.command]
        for (status, isAllowed) in [("passing", false), ("critical", true)] {
            var lease = foreign
            var check = LogCheck()
            (check.node, check.id, check.status) = ("agent-1", Registry.agentCheckID, status)
            lease.command.register.checks = [check]
            _ = try registry.apply(lease, at: registry.appliedIndex.next, term: Term(1))
            #expect(Server.mayWrite(mixed, self.agent, in: registry) == isAllowed)
            // The agent may always request the name.
            #expect(Server.mayWrite(own.command, self.agent, in: registry))
        }
        _ = try registry.apply(own, at: registry.appliedIndex.next, term: Term(1))
        for command in [node, service, check, batch, nameless, skipping] {
            #expect(Server.mayWrite(command, self.agent, in: registry))
        }
    }

    @Test func aRegistrationBringsNoSessionAlong() {
        #expect(self.mayWrite { $0.register.node.name = "agent-1" })
        #expect(
            !self.mayWrite {
                $0.register.node.name = "agent-1"
                $0.register.lease.id = "x"
            })
    }

    @Test(arguments: [("0.4.0+dev", true), ("0.5.0", true), ("0.6.0", false), (SeraiVersion.number, false)])
    func anAgentFromBeforeThePreviousReleaseIsKnownByItsNode(version: String, isOld: Bool) {
        var (single, batch): (LogCommand, LogCommand) = (.init(), .init())
        single.register.node.meta[SeraiVersion.metaKey] = version
        batch.batch.commands = [single]
        #expect(Server.isOfOldAgent(single) == isOld && Server.isOfOldAgent(batch) == isOld)
    }

    @Test func anAgentWritesNoKeysSessionsOrDecisionsOfTheLeader() {
        #expect(!self.mayWrite { $0.kvPut.key = .init("k".utf8) })
        #expect(!self.mayWrite { $0.sessionDestroy.ids = ["x"] })
        #expect(!self.mayWrite { $0.revokeNode.nodeID = 1 })
        #expect(!self.mayWrite { $0.setFeatureLevel.level = 2 })
        #expect(!self.mayWrite { _ in })
    }
}
