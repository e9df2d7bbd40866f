import ClusterAPI
import Logging
import Protocol
import Registry
import Units

extension Server {
    /// Removes the documents that have not changed since, 256 in an entry.
    /// - Returns: false after a failure. The caller's next look must find the rest again.
    @discardableResult
    func remove(_ documents: [Document], of kind: String) async -> Bool {
        var rest: ArraySlice<Document> = documents[...]
        do throws(ClusterError) {
            while !rest.isEmpty {
                let command: LogCommand = DocumentStore.deletion(
                    of: kind, rest.prefix(256).map { ($0.name, $0.modifyIndex) })
                _ = try await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(10))
                rest = rest.dropFirst(256)
            }
            return true
        } catch {
            guard self.isLeader, !Task.isCancelled else { return false }
            self.logger.warning(
                "old records were not removed: the leader tries again later",
                metadata: ["kind": "\(kind)", "count": "\(rest.count)", "reason": "\(error)"])
            return false
        }
    }
}
