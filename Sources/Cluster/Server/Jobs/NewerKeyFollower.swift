import Certificates
import Logging
import Transport

/// Follows other servers that went on with a replacement of the cluster's key while this one was away.
struct NewerKeyFollower: ServerJob {
    let server: Server

    func run() async {
        var (hasTold, hasHalted): (Bool, Bool) = (false, false)
        for await newer in self.server.security.newerAuthorities {
            // Servers that were lost before a recovery could elect a leader among themselves, and never hear of the recovery.
            if newer == .proven, self.server.isRunning, !hasHalted {
                hasHalted = true
                self.server.halt("the cluster's key was replaced without this server")
                self.server.logger.warning("this server serves nothing until it has the cluster's new key")
            }
            guard newer == .trusted else {
                if !hasTold { self.server.logger.error("\(TransportSecurity.adviceAfterNewKey(for: .server))") }
                hasTold = true
                continue
            }
            // No server has a certificate of the new CA before the step `switching`.
            do {
                var secret = self.server.authority.secret
                while secret.finalNumber > secret.number { secret = try secret.advanced() }
                try await self.server.adopt(secret)
            } catch {
                self.server.logger.warning("the cluster's new key can't be stored", metadata: ["reason": "\(error)"])
            }
        }
    }
}
