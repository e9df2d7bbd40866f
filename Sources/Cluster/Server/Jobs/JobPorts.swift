import ClusterAPI
import Logging
import Protocol
import Registry
import Units

/// A job needs this much of its server. A job that needs no more runs in the simulator, too.
public protocol JobPorts: ServerAPI {
    var isLeader: Bool { get }
    var surroundings: ClusterSurroundings { get }
    /// Nanoseconds since 1970.
    var wallTime: UInt64 { get }
    var logger: Logger { get }

    /// A round has failed. The next one repeats its work.
    func note(_ failure: any Error, ofJob name: String)
}

extension JobPorts {
    /// The jobs by which the leader removes what is over.
    public func removers(minimumDeregisterAfter: Nanoseconds) -> [any ServerJob] {
        [
            OverdueServiceRemover(server: self, watch: OverdueServices(minimum: minimumDeregisterAfter)),
            ExpiredTokenRemover(server: self),
            ExpiredRowRemover(server: self),
            UnusedAddressRemover(server: self),
        ]
    }

    /// Proposes a command in this server's name.
    @discardableResult
    func write(_ command: LogCommand) async throws(ClusterError) -> LogResult {
        try await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(10))
    }

    /// Removes the documents that have not changed since, 256 in an entry.
    func remove(_ documents: [Document], of kind: String) async throws(ClusterError) {
        for start in stride(from: 0, to: documents.count, by: 256) {
            try await self.write(
                DocumentStore.deletion(of: kind, documents[start...].prefix(256).map { ($0.name, $0.modifyIndex) }))
        }
    }
}
