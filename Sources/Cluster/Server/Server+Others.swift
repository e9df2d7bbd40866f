import ClusterAPI
import Protocol
import Raft
import Units

extension Server {
    public func askOthers(_ request: PeerHTTPRequest, timeout: Nanoseconds) async -> [OtherServer] {
        let others = self.currentConfiguration.allMembers.filter { $0.id != self.nodeID }
        return await withTaskGroup(of: OtherServer.self) { group in
            for other in others {
                group.addTask {
                    let address = self.peers.address(of: other.id) ?? other.address
                    let answer = await self.ask(request, ofServerAt: address, timeout: timeout)
                    return OtherServer(name: other.name, reply: answer)
                }
            }
            return await group.reduce(into: []) { $0.append($1) }.sorted { $0.name < $1.name }
        }
    }
}
