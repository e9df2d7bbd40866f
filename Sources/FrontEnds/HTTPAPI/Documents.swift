import AccessPolicy
import ClusterAPI
import Registry

extension HTTPAPI {
    /// Writes documents on behalf of the request's sender.
    /// - Parameters:
    ///   - needs: the right that the documents' kind demands. Nil if the route has checked it.
    ///   - write: one write. It gets the request's number.
    /// - Returns: false if the document has changed since it was read.
    public func write(
        _ request: APIRequest, needs: AccessQuestion?,
        _ write: (DocumentStore) async throws(ClusterError) -> DocumentStore.Outcome
    ) async throws(APIError) -> Bool {
        if let needs { try request.require(needs) }
        let documents = try self.documents(for: request)
        let outcome: DocumentStore.Outcome
        do throws(ClusterError) {
            outcome = try await write(documents)
        } catch {
            throw APIError(error)
        }
        switch outcome {
        case .done: return true
        case .outdated: return false
        case .refused(let failure): throw APIError(failure)
        }
    }

    /// See `DocumentStore.prepareServers`.
    public func prepareServers(_ request: APIRequest, for level: UInt32 = Registry.baseLevel)
        async throws(APIError)
    {
        let documents = try self.documents(for: request)
        do throws(ClusterError) {
            try await documents.prepareServers(for: level)
        } catch {
            throw APIError(error)
        }
    }

    public func documents(for request: APIRequest) throws(APIError) -> DocumentStore {
        var documents = DocumentStore(
            try self.server, by: request.identity, number: request.number, readTimeout: self.settings.readTimeout,
            writeTimeout: self.settings.writeTimeout, now: self.surroundings.now)
        if let note = request.auditNote {
            note.begin()
            documents.onWritten = { note.record($1, of: $0) }
        }
        return documents
    }
}
