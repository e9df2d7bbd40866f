import ClusterAPI
import MeshPolicy
import Registry
import Synchronization
import Units

extension DNSServer {
    private static let mostAttempts: Int = 3

    /// Assigns a virtual address to a service of the mesh. Questions at the same time share one write. If several servers do this
    /// at the same time, the first one decides, and all of them find its address.
    func assignVirtualAddress(to service: String, at server: any ServerAPI) async throws(ClusterError) {
        let name: String = ConfigEntry.documentName(service)
        let assignment: Task<ClusterError?, Never> = self.assignments.withLock { assignments in
            let task: Task<ClusterError?, Never> = assignments[name] ?? self.startAssignment(to: name, at: server)
            assignments[name] = task
            return task
        }
        if let error = await assignment.value { throw error }
    }

    private func startAssignment(to name: String, at server: any ServerAPI) -> Task<ClusterError?, Never> {
        Task {
            defer { self.assignments.withLock { $0[name] = nil } }
            do throws(ClusterError) {
                try await self.storeVirtualAddress(of: name, at: server)
                return nil
            } catch {
                return error
            }
        }
    }

    private func storeVirtualAddress(of service: String, at server: any ServerAPI) async throws(ClusterError) {
        let timeout = self.listener.viewTimeout
        let documents = DocumentStore(server, readTimeout: timeout, writeTimeout: timeout)
        for _ in 0..<Self.mostAttempts {
            // The question may have seen a stale state.
            let registry: Registry = try await server.view(.default, timeout: timeout).registry
            if registry.virtualAddress(of: service).value != nil { return }
            guard let address = registry.freeVirtualAddress(for: service) else { break }
            switch try await documents.put(address.document(of: service), ifModifiedAt: 0) {
            // `outdated` means that the service already has an address.
            case .done, .outdated: return
            // Another service has just got the address.
            case .refused: continue
            }
        }
        throw .refused(.failed, "no virtual address is free for \(service)")
    }
}
