import ClusterAPI
import MeshPolicy
import Units

extension DNSServer {
    private static let mostAttempts: UInt64 = 64

    /// Assigns a virtual address to a service of the mesh. If several servers do this at the same time, the
    /// first one decides, and all of them find its address.
    func assignVirtualAddress(to service: String, at server: any ServerAPI) async throws(ClusterError) {
        let timeout = self.listener.viewTimeout
        let documents = DocumentStore(server, readTimeout: timeout, writeTimeout: timeout)
        for attempt in 0..<Self.mostAttempts {
            let address = VirtualAddress(for: service, attempt: attempt)
            switch try await documents.put(address.document(of: service), ifModifiedAt: 0) {
            // `outdated` means that the service already has an address.
            case .done, .outdated: return
            // The address belongs to another service.
            case .refused: continue
            }
        }
        throw .refused(.failed, "no virtual address is free for \(service)")
    }
}
