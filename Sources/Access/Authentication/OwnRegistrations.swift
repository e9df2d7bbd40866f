import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import Units

extension CallerDirectory {
    /// Throws if the token does not allow the services in a command with which a node writes its own registrations.
    /// - Parameter ofServer: true if the command comes from the server's own agent.
    public func admit(
        _ command: LogCommand, token: String, to cluster: any ServerAPI, ofServer: Bool = false
    ) async throws(CallerFailure) {
        // The token that has registered a service may have ended. A dead instance must still leave DNS.
        if let view = cluster.currentView, command.needsNoToken(in: view.registry) { return }
        let registry: Registry
        do throws(ClusterError) {
            registry = try await cluster.view(.default, timeout: .seconds(5)).registry
        } catch {
            throw .unreachable(error)
        }
        if command.needsNoToken(in: registry, ofServer: ofServer) { return }
        let caller = try await self.find(self.forwarded(token))
        do throws(AccessRefusal) {
            try caller.requireServiceRights(for: command, in: registry, ofServer: ofServer)
        } catch {
            throw .refused(error)
        }
        if !ofServer { self.uses?.note(registrations: command, by: caller) }
    }
}
