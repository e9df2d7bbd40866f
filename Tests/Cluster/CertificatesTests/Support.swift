import Certificates
import FoundationEssentials
import Testing
import Units

/// A directory for one test, which is deleted with this object.
final class Scratch {
    let path: String

    init() throws {
        let url = FileManager.default.temporaryDirectory.appending(path: "serai-certificates-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
        self.path = url.path
    }

    deinit { try? FileManager.default.removeItem(atPath: self.path) }

    func bytes(_ name: String) throws -> [UInt8]? {
        FileManager.default.contents(atPath: "\(self.path)/\(name)").map { [UInt8]($0) }
    }

    /// Replaces a file. Only its owner can read it.
    func put(_ bytes: [UInt8], _ name: String) throws {
        let path = "\(self.path)/\(name)"
        try? FileManager.default.removeItem(atPath: path)
        let isMade = FileManager.default.createFile(
            atPath: path, contents: Data(bytes), attributes: [.posixPermissions: 0o600])
        try #require(isMade)
    }

    func mode(_ name: String) throws -> Int {
        let attributes = try FileManager.default.attributesOfItem(atPath: "\(self.path)/\(name)")
        // The attribute's type differs between systems, but its text does not.
        return try #require(attributes[.posixPermissions].flatMap { Int("\($0)") })
    }
}

/// 2023-11-14, the time that most tests use.
let start = UnixSeconds(1_700_000_000)

func hours(_ count: Int64) -> Int64 { count * UnixSeconds.hour }
func days(_ count: Int64) -> Int64 { count * UnixSeconds.day }

func identity(
    _ secret: ClusterSecret, _ role: NodeRole = .agent, name: String = "web-1", id: UInt64 = 7
) throws -> NodeIdentity {
    try NodeIdentity(clusterID: secret.clusterID, role: role, name: name, nodeID: NodeID(id))
}

/// Returns the error that `body` throws, so that a test can compare it.
func failure(_ body: () throws -> Void) -> CertificatesError? {
    do {
        try body()
        return nil
    } catch {
        return error as? CertificatesError
    }
}
