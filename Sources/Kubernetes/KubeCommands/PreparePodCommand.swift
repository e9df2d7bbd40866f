import ArgumentParser
import FoundationEssentials
import KubeSidecar
import Terminal

struct PreparePodCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "prepare-pod", abstract: "Copies this program for a pod's sidecar, and redirects its connections",
        discussion: """
            The webhook adds this command to a pod. Only a pod in transparent mode is redirected. That needs nftables and \
            CAP_NET_ADMIN.
            """)
    @Option(name: .customLong("to"), help: .init("The directory for the copy.", valueName: "directory"))
    var directory: String

    func run() async throws {
        do {
            try await MeshedPod(environment: ProcessInfo.processInfo.environment).prepare(self.directory)
        } catch {
            throw (error as? CommandFailure) ?? CommandFailure("Error! \(error)")
        }
    }
}
