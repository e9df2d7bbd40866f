import APIClient
import Agent
import ArgumentParser
import KubeClient
import KubeController
import Logging
import Terminal

/// The chart of 0.5.0 runs this in a Job.
struct AccessCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "access", abstract: "Writes the chart's auth method, policies and binding rules")

    @OptionGroup var options: AccessOptions

    @Option(name: .customLong("own-servers"), help: .init("Whether the chart runs the servers.", valueName: "bool"))
    var ownsServers: Bool = false

    @Option(name: .customLong("early"), help: .init("Whether a later run covers an outage.", valueName: "bool"))
    var isEarly: Bool = false

    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let logger: Logger = LogText.logger(label: "access")
        let access = ChartAccess(
            try self.options.plan(), logins: try self.options.logins(), kube: try KubeClient(),
            serai: try self.api.client(), logger: logger)
        if self.isEarly { return try await access.applyIfPossible() }
        try await access.apply(ownsServers: self.ownsServers)
    }
}
