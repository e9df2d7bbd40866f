import ClusterAPI
import Logging
import Protocol
import Registry
import Threads

extension HTTPAPI {
    /// Raises the feature level for a command that registers a check of the type `session`, or creates its session.
    /// Released versions accept both without effect. So the request goes on while such a server is a member.
    func prepareSessionChecks(for command: LogCommand, _ request: APIRequest) async throws(APIError) {
        let isNeeded: Bool? = try self.server.currentView?.reading { registry in
            guard registry.featureLevel < Registry.followingChecksLevel else { return false }
            if case .sessionCreate(let create)? = command.kind { return registry.hasChecks(following: create) }
            return command.register.checks.contains { $0.type == Registry.sessionCheckType }
        }
        guard isNeeded == true, try await self.checkWhenReady(command, request) == nil else { return }
        do throws(APIError) {
            try await self.prepareServers(request, for: Registry.followingChecksLevel)
        } catch {
            guard self.levelWarnings.isDue() else { return }
            self.logger.warning("checks of the type session have no effect yet", metadata: ["reason": "\(error.text)"])
        }
    }
}
