import AccessPolicy
import ClusterAPI
import HTTPAPI
import Logging
import Registry
import TextFiles
import Units

extension AccessRecordError {
    /// Terraform sends the rules of a file as they are, also with spaces that only look like plain ones.
    fileprivate var shown: String { PlainText.showingSpaces(in: self.text) }
}

extension APIError {
    init(_ error: AccessRecordError) { self.init(500, error.shown) }

    /// Consul has another status here than for policies and roles, and clients count on it.
    static let noToken = APIError(403, "token does not exist: ACL not found")

    /// - Parameter what: `policy` or `role`.
    static func noObject(_ what: String) -> APIError {
        APIError(404, "Requested \(what) does not exist: ACL not found")
    }

    static let deletedMeanwhile = APIError(500, "the change was made, but another request has deleted the object since")
}

extension HTTPAPI {
    private static let mostWarnings = 8

    /// Writes the warnings about a write into the log, and adds them to its answer for the command line.
    func warning(
        _ warnings: [String], _ message: Logger.Message, _ subject: (kind: String, name: String),
        _ response: APIResponse
    ) -> APIResponse {
        if warnings.isEmpty { return response }
        let all = warnings.prefix(Self.mostWarnings).joined(separator: "; ")
        // The names of claims and namespaces may contain what a header must not.
        let text = String(decoding: all.utf8.map { (0x20..<0x7F).contains($0) ? $0 : UInt8(ascii: "?") }, as: UTF8.self)
        self.logger.warning(message, metadata: [subject.kind: "\(subject.name)", "setting": "\(text)"])
        return response.warning(text)
    }

    /// Replaces a document by what `body` makes from the newest state. `body` may run several times.
    func change(
        _ kind: String, _ name: String, _ request: APIRequest,
        _ body: (Registry) throws(AccessRecordError) -> Document
    ) async throws(APIError) {
        let demanded: UInt64? = try request.demandedIndex
        var isOutdated: Bool = false
        let isDone = try await self.write(request, needs: .write(.acl)) { documents throws(ClusterError) in
            try await documents.change(kind, name) { existing, registry throws(ClusterError) in
                isOutdated = demanded != nil && demanded != existing?.modifyIndex
                if isOutdated { return .keep }
                do throws(AccessRecordError) {
                    return .put(try body(registry))
                } catch {
                    request.auditNote?.keep()
                    throw .refused(.failed, error.shown)
                }
            }
        }
        if isOutdated { throw .otherIndex }
        if !isDone { throw APIError(500, "other requests change this at the same time: try again") }
    }

    /// Creates what `body` makes. Changes nothing if an earlier attempt of the same request has succeeded.
    func create(
        _ kind: String, _ id: String, _ request: APIRequest, _ body: (Registry) throws(AccessRecordError) -> Document
    ) async throws(APIError) {
        let registry = try await self.view(.default).registry
        let document: Document
        do throws(AccessRecordError) {
            document = try body(registry)
        } catch {
            if try await self.hasWritten(kind, id, request) { return }
            throw APIError(error)
        }
        _ = try await self.write(request, needs: .write(.acl)) { documents throws(ClusterError) in
            try await documents.put(document, ifModifiedAt: 0)
        }
    }

    /// `true`, also if there is no such document. Then the name stays out of the log, because it may be a secret.
    func delete(_ kind: String, _ name: String, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let registry = try await self.view(.default).registry
        if registry.document(kind, namedExactly: name).value == nil { return .bool(request, true) }
        let demanded: UInt64? = try request.demandedIndex
        let isDone: Bool = try await self.write(request, needs: .write(.acl)) { documents throws(ClusterError) in
            try await documents.delete(kind, name, ifModifiedAt: demanded)
        }
        if !isDone, demanded != nil { throw .otherIndex }
        return .bool(request, true)
    }

    /// An agent repeats a write when it has lost the answer. Then the first attempt is in the way of the second one,
    /// for example because it has taken the name. The log knows the request's number and tells whether it succeeded.
    func hasWritten(_ kind: String, _ name: String, _ request: APIRequest) async throws(APIError) -> Bool {
        if request.number == nil { return false }
        // This deletes nothing: no document has the index 0.
        return try await self.write(request, needs: .write(.acl)) { documents throws(ClusterError) in
            try await documents.delete(kind, name, ifModifiedAt: 0)
        }
    }
}
