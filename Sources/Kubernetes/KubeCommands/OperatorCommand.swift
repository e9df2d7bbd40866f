import Agent
import ArgumentParser
import FoundationEssentials
import JSON
import KubeClient
import KubeController
import KubeMapping
import Logging
import Terminal

struct OperatorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "operator", abstract: "Keeps the chart's keys, access and number of servers right")

    @OptionGroup var options: AccessOptions
    @Option(name: .customLong("datacenter"), help: .init("That of the servers.", valueName: "name"))
    var datacenter: String
    @Option(name: .customLong("address"), help: .init("Serai's HTTPS API.", valueName: "url"))
    var address: String
    @Option(name: .customLong("external-ca"), help: .init("The CA of servers outside Kubernetes.", valueName: "pem"))
    var externalCA: String?
    @Option(name: .customLong("token-secret"), help: .init("The Secret with their ACL token.", valueName: "name"))
    var tokenSecret: String?
    @Option(name: .customLong("revision"), help: .init("The release's revision.", valueName: "number"))
    var revision: String = "1"
    @Option(name: .customLong("port"), help: .init("The port for the readiness probe.", valueName: "port"))
    var port: UInt16 = 8080

    func run() async throws {
        var external: ChartOperator.ExternalServers?
        if let externalCA, let tokenSecret {
            external = ChartOperator.ExternalServers(ca: externalCA, tokenSecret: tokenSecret)
        } else if self.externalCA != nil || self.tokenSecret != nil {
            throw CommandFailure("Set both -external-ca and -token-secret, or neither")
        }
        let environment: [String: String] = ProcessInfo.processInfo.environment
        var pod = ObjectMeta(of: .null)
        pod.namespace = self.options.releaseNamespace
        (pod.name, pod.uid) = (environment["POD_NAME"] ?? "serai-operator", environment["POD_UID"] ?? "")
        var plan: AccessPlan = try self.options.plan()
        plan.datacenter = self.datacenter
        let chart = ChartOperator(
            plan, logins: try self.options.logins(), external: external, address: self.address,
            revision: self.revision, pod: pod, kube: try KubeClient(), logger: LogText.logger(label: "operator"))
        let running: Task<Void, any Error> = Task { [port] in try await chart.run(port: Int(port)) }
        let signals = Signals { _ in running.cancel() }
        defer { withExtendedLifetime(signals) {} }
        let result: Result<Void, any Error> = await running.result
        if !running.isCancelled { try result.get() }
    }
}
