import ClusterAPI
import Fairness
import FoundationEssentials
import NIOCore
import Protocol
import Threads
import Units

extension DNSServer {
    /// Answers a server of another datacenter.
    public func answer(_ question: PeerDNSRequest, token: String, fromDatacenter name: String) async -> [UInt8] {
        let node: String = DatacenterStatus.nodeName(of: name)
        return await withTaskExecutorPreference(self.accounts.noteQuestion(from: [], at: node)) {
            await self.answer(
                packet: Array(question.packet), overTCP: question.tcp, from: node, token: token,
                settings: Array(question.settings), datacenter: name)
        }
    }

    /// Like `answer`, but the work takes turns with that of other callers.
    public func answerInTurn(
        packet: [UInt8], overTCP: Bool, client: [UInt8], from agent: String? = nil, token: String? = nil,
        settings: [UInt8] = []
    ) async -> [UInt8] {
        await withTaskExecutorPreference(self.accounts.noteQuestion(from: client, at: agent ?? "")) {
            await self.answer(
                packet: packet, overTCP: overTCP, client: client, from: agent, token: token, settings: settings)
        }
    }
}

extension Accounts {
    /// A question has no token, so its address is the caller.
    /// - Parameter agent: the client agent that has forwarded it.
    func noteQuestion(from client: [UInt8], at agent: String = "") -> Lane {
        let (owner, now): (Owner, Instant) = (Owner(address: client, node: agent), SystemClock.now())
        var address: String {
            (try? SocketAddress(packedIPAddress: ByteBuffer(bytes: client), port: 0))?.ipAddress ?? ""
        }
        let lane: Lane =
            self.lane(of: owner, route: 0)
            ?? self.open(Account(owner, .absent, address: address, node: agent), route: 0, named: "DNS", at: now)
        lane.noteRequest(bytes: 0, at: now)
        return lane
    }
}
