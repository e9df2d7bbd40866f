import AgentConfig
import AgentLink
import Certificates
import ClusterAPI
import Logging
import Migration
import NIOPosix
import NodeParts
import Synchronization
import Units

/// Joins the cluster as an agent would, while Consul's agent still runs. It registers nothing, and opens no port. The agent's
/// start is quick afterwards, because it has its certificates.
public struct TrialJoin: Sendable {
    public enum Failure: Error {
        /// The data directory belongs to another cluster than the join token.
        case otherCluster
        case noServers
    }

    public private(set) var news: MigrationNews
    /// The reason why `auto_encrypt.use_mesh_ca` has brought no certificate.
    public private(set) var certificateFailure: String?

    /// A migration that has just begun gets ten seconds for its first copy.
    /// - Parameter isServer: true on a server of Consul, which Serai's catalog may lack.
    public init(as configuration: AgentConfiguration, isServer: Bool, logger: Logger) async throws {
        let failure: Mutex<String?> = .init(nil)
        var settings: AgentLinkSettings = RunningAgent.linkSettings(
            configuration, try RunningAgent.joinToken(configuration), { reason in failure.withLock { $0 = reason } },
            logger)
        settings.hasCoordinates = false
        let link: AgentLink
        do {
            link = try await AgentLink.start(settings, group: MultiThreadedEventLoopGroup.singleton, logger: logger)
        } catch {
            if case .otherCluster = error { throw Failure.otherCluster }
            throw error
        }
        do {
            self.news = try await MigrationNews(from: link, asksOthers: true)
            let end: Instant = SystemClock.now() + .seconds(10)
            // The leader is about to give a machine that has just returned to Consul. It must not do so after this move.
            while self.news.phase == .following,
                self.news.hasLease || !(isServer ? self.news.hasCopy : self.news.hasNode),
                SystemClock.now() < end
            {
                try await Task.sleep(for: .milliseconds(100))
                self.news = try await MigrationNews(from: link, asksOthers: true)
            }
        } catch {
            await link.stop()
            if let reason = failure.withLock({ $0 }) { throw AgentFailure(reason) }
            if case ClusterError.noServers = error { throw Failure.noServers }
            throw error
        }
        if configuration.usesMeshCA, self.news.phase != nil {
            let servers: ForwardedMeshQuestions = .init { request, timeout throws(ClusterError) in
                try await link.forward(request, timeout: timeout)
            }
            do {
                try await ListenerCertificates.request(for: configuration, from: servers).save(
                    in: configuration.dataDirectory)
            } catch {
                self.certificateFailure = "\(error)"
            }
        }
        await link.stop()
    }
}
