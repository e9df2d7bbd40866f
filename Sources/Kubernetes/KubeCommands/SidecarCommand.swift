import Agent
import ArgumentParser
import FoundationEssentials
import KubeSidecar
import Logging
import NIOCore
import Terminal

struct SidecarCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sidecar", abstract: "Registers a pod and runs its Envoy",
        discussion: "The webhook adds this command to a pod. Its settings are in the container's environment.")

    func run() async throws {
        // Both default to the number of the node's cores, and must be set before their first use.
        NIOSingletons.groupLoopCountSuggestion = 1
        NIOSingletons.blockingPoolThreadCountSuggestion = 1
        let logger: Logger = LogText.logger(label: "sidecar")
        do {
            let sidecar = Sidecar(of: try MeshedPod(environment: ProcessInfo.processInfo.environment), logger: logger)
            let running: Task<Void, any Error> = Task { try await sidecar.run() }
            let signals = Signals { _ in running.cancel() }
            defer { withExtendedLifetime(signals) {} }
            try await running.value
        } catch {
            throw CommandFailure("Error! \(error)")
        }
    }
}
