import Agent
import ArgumentParser
import KubeClient
import KubeController
import Logging

/// The chart of 0.5.0 runs this in a Job.
struct KeysCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keys", abstract: "Creates the chart's keys and tokens, unless they exist")

    @Option(name: .customLong("release-namespace"), help: .init("The chart's namespace.", valueName: "name"))
    var namespace: String

    @Option(name: .customLong("external-ca"), help: .init("The CA of servers outside Kubernetes.", valueName: "pem"))
    var externalCA: String?

    func run() async throws {
        let logger: Logger = LogText.logger(label: "keys")
        let keys = ChartKeys(namespace: self.namespace, kube: try KubeClient(), logger: logger)
        try await keys.create(externalCA: self.externalCA)
    }
}
