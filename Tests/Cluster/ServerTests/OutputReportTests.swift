import Certificates
import Protocol
import Registry
import Server
import Testing
import Units

@Suite struct OutputReportTests {
    private static func output(on node: String) -> PeerCheckOutput {
        var output = PeerCheckOutput()
        (output.node, output.check, output.output) = (node, "c", "two")
        return output
    }

    @Test func anAgentSpeaksForItsOwnNodeAlone() throws {
        var registry = Registry()
        let agent = try NodeIdentity(
            clusterID: "0b0f5f0a-51fd-4a3c-8f0e-0c6a1d1c9d10", role: .agent, name: "n1", nodeID: NodeID(0x8000_0001))
        var report = PeerOutputReport()
        #expect(Server.concernsOwnNode(report, of: agent, in: registry))
        report.outputs = [Self.output(on: "n1")]
        #expect(Server.concernsOwnNode(report, of: agent, in: registry))
        report.outputs.append(Self.output(on: "n2"))
        #expect(!Server.concernsOwnNode(report, of: agent, in: registry))
        // The name still belongs to the previous incarnation of the node, whose lease has not expired.
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command.register.node.name = "n1"
        envelope.command.register.node.id = NodeID(0x8000_0002).uuid
        envelope.command.register.node.address = "10.0.0.1"
        _ = try registry.apply(envelope, at: registry.appliedIndex.next, term: Term(1))
        report.outputs = [Self.output(on: "n1")]
        #expect(!Server.concernsOwnNode(report, of: agent, in: registry))
    }
}
