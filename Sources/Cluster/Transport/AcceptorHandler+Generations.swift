import Certificates
import NIOCore
import Protocol

// The comparison of the generations at both ends.
extension AcceptorHandler {
    func acceptsGeneration(of hello: PeerHello, _ peer: NodeIdentity, _ context: ChannelHandlerContext) -> Bool {
        let gate = self.surroundings.local.generations
        var claim = gate.hear(hello, from: peer, self.surroundings.security, self.surroundings.local.clusters)
        // The peer sends nothing before it has the answer, and with it this generation.
        if hello.followsGeneration { claim.generation = gate.own }
        (self.accepted, self.greetedIn) = ((claim, .max), gate.own)
        return self.keepsGeneration(peer, context)
    }

    /// Runs for each frame, so that no entry of one generation gets into the log of another.
    func keepsGeneration(_ peer: NodeIdentity, _ context: ChannelHandlerContext) -> Bool {
        let gate = self.surroundings.local.generations
        let version = gate.version
        guard self.accepted?.version != version, let claim = self.accepted?.claim else { return true }
        self.accepted?.version = version
        guard let refusal = gate.complaint(about: peer, claim, own: self.surroundings.security.identity) else {
            return true
        }
        self.turnAway(peer, refusal, context)
        return false
    }
}
