import ArgumentParser
import Files
import Glibc

/// Kubernetes gives a `hostPath` to root, and the image has no `chown`.
struct PrepareNodeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "prepare-node", abstract: "Creates an agent's data directory for the image's user")

    private static let user: UInt32 = 8300

    @Option(name: .customLong("directory"), help: .init("The data directory.", valueName: "directory"))
    var directory: String

    func run() async throws {
        guard mkdir(self.directory, 0o700) == 0 || errno == EEXIST else { throw FileFailure("mkdir", self.directory) }
        guard lchown(self.directory, Self.user, Self.user) == 0 else { throw FileFailure("chown", self.directory) }
        try Folder.synchronize(parentOf: self.directory)
    }
}
