import Files
import FoundationEssentials
import KubeMapping
import MeshAddresses
import NIOPosix

/// The addresses in an agent's data directory. Proxies get them if the agent starts while the API server is away.
/// `cluster-ips.json` of 0.5.0 has no endpoints, so it is not read.
struct SavedAddresses: Sendable, Equatable, Codable {
    private static let file: String = "/addresses.json"

    var table: AddressTable = .init()
    var memories: [String: ClusterAddresses.Memory] = [:]
    /// The patterns of `NameGrants`. They count while the agent can't read the operator's.
    var grants: [String: [String]]?

    /// Nil if the directory has none.
    static func read(from directory: String) async throws -> SavedAddresses? {
        let path: String = directory + Self.file
        return try await NIOThreadPool.singleton.runIfActive { () throws -> SavedAddresses? in
            guard FileManager.default.fileExists(atPath: path) else { return nil }
            let bytes: [UInt8] = try OpenFile(reading: path).readToEnd(atMost: 64 << 20)
            return try JSONDecoder().decode(SavedAddresses.self, from: Data(bytes))
        }
    }

    func write(to directory: String) async throws {
        let path: String = directory + Self.file
        try await NIOThreadPool.singleton.runIfActive {
            try OpenFile.replace(path, by: Array(try JSONEncoder().encode(self)), via: path + ".new")
        }
    }
}
