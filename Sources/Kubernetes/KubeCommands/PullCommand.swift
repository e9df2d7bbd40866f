import Agent
import ArgumentParser
import KubeClient
import KubeController
import Logging

struct PullCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pull", abstract: "Waits until the ready nodes have the chart's new image")

    @Option(
        name: .customLong("release-namespace"),
        help: .init("The chart's namespace. Without it, the command only sleeps.", valueName: "name"))
    var namespace: String?

    func run() async throws {
        guard let namespace else { return try await Task.sleep(for: .seconds(3600)) }
        let logger: Logger = LogText.logger(label: "pull")
        try await ImagePull(namespace: namespace, kube: try KubeClient(), logger: logger).wait()
    }
}
