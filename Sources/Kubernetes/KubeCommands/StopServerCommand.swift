import APIClient
import Agent
import ArgumentParser
import FoundationEssentials
import KubeClient
import KubeController
import Logging
import Terminal

struct StopServerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stop-server", abstract: "Lets a surplus server leave the cluster before its pod stops")

    @Option(name: .customLong("release-namespace"), help: .init("The chart's namespace.", valueName: "name"))
    var namespace: String
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        // The server keeps serving until all nodes have taken it out of its Services.
        try await Task.sleep(for: .seconds(5))
        guard let pod: String = ProcessInfo.processInfo.environment["POD_NAME"] else {
            throw CommandFailure("POD_NAME is not set: this command runs only in a server's pod")
        }
        let servers = ChartServers(
            namespace: self.namespace, kube: try KubeClient(), serai: try self.api.client(),
            logger: LogText.logger(label: "stop-server"))
        try await servers.leaveIfSurplus(pod)
    }
}
