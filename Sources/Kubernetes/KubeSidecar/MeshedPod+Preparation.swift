import Files
import Glibc
import MeshCommands

extension MeshedPod {
    /// Copies this program to `directory`, and redirects the connections of a transparent pod. A second call replaces both.
    public func prepare(_ directory: String) async throws {
        try Self.copy("/proc/self/exe", to: directory + "/serai")
        try await self.redirection?.apply(via: directory + "/redirection.nft")
    }

    /// An earlier copy may be running, so the new one gets its name only at the end.
    private static func copy(_ program: String, to path: String) throws {
        let temporary: String = path + ".new"
        unlink(temporary)
        let source = try OpenFile(reading: program)
        let target = try OpenFile(writing: temporary, mustBeNew: true)
        while case let piece = try source.read(upTo: 1 << 20), !piece.isEmpty { try target.write(piece) }
        try target.setMode(0o755)
        if rename(temporary, path) != 0 { throw SidecarFailure("\(path) can't be replaced: \(systemReason())") }
    }
}
