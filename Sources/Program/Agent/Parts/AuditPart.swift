import AgentConfig
import Audit
import ClusterAPI
import LocalAgent
import NIOPosix

/// The node's audit file. It closes last, so that it gets the lines of all other parts.
struct AuditPart: NodePart {
    let trail: AuditTrail

    /// Nil if the configuration has no audit file.
    static func open(_ node: NodeContext) async throws -> AuditTrail? {
        guard let settings = node.configuration.audit else { return nil }
        return try await NIOThreadPool.singleton.runIfActive {
            do throws(AuditFailure) {
                return try AuditTrail(settings, node: node.role.cluster.identity.nodeName, logger: node.logger)
            } catch {
                throw AgentFailure("the audit file can't be written: \(error)")
            }
        }
    }

    func metrics() -> [Metric] { [.counter("serai.audit.missing", self.trail.missingCount)] }

    func stop(_ stage: StopStage) async {
        if stage == .resources { try? await NIOThreadPool.singleton.runIfActive { self.trail.close() } }
    }
}
