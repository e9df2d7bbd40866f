import Agent
import ArgumentParser
import FoundationEssentials
import KubeMapping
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
            let running: Task<Void, any Error> = Task { try await Self.serve(logger: logger) }
            let signals = Signals { _ in running.cancel() }
            defer { withExtendedLifetime(signals) {} }
            let result: Result<Void, any Error> = await running.result
            if !running.isCancelled { try result.get() }
        } catch {
            throw CommandFailure("Error! \(error)")
        }
    }

    private static func serve(logger: Logger) async throws {
        let environment: [String: String] = ProcessInfo.processInfo.environment
        var pod = try MeshedPod(environment: environment)
        guard let locator = try GatewayLocator(of: pod, environment: environment, logger: logger) else {
            return try await Sidecar(of: pod, logger: logger).run()
        }
        let entrance: GatewayEntrance = try await locator.entrance()
        pod.entrance = entrance
        let gateway = Sidecar(of: pod, logger: logger)
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { try await locator.demandSameEntrance(as: entrance) }
            group.addTask { try await gateway.run() }
        }
    }
}
