import APIClient
import Agent
import ArgumentParser
import KubeClient
import KubeController
import KubeMapping
import Logging
import Terminal
import Units

struct AccessCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "access", abstract: "Writes the chart's auth method, policies and binding rules")

    @Option(name: .customLong("release-namespace"), help: .init("The chart's namespace.", valueName: "name"))
    var releaseNamespace: String

    @Option(name: .customLong("cluster-name"), help: .init("The name of this Kubernetes.", valueName: "name"))
    var clusterName: String

    @Option(name: .customLong("names"), help: .init("The service names of each namespace.", valueName: "json"))
    var names: String = "{}"

    @Option(name: .customLong("sync"), help: .init("Whether the controller may write services.", valueName: "bool"))
    var syncs: Bool = false

    @Option(name: .customLong("own-servers"), help: .init("Whether the chart runs the servers.", valueName: "bool"))
    var ownsServers: Bool = false

    @Option(name: .customLong("jwks-url"), help: .init("The keys of service account tokens.", valueName: "url"))
    var jwksURL: String

    @Option(name: .customLong("jwks-ca"), help: .init("The CA of that URL, if it is not public.", valueName: "pem"))
    var jwksCA: String?

    @Option(name: .customLong("token-lifetime"), help: .init("How long a login lasts.", valueName: "duration"))
    var lifetime: String = "1h"

    @Option(name: .customLong("early"), help: .init("Whether a later run covers an outage.", valueName: "bool"))
    var isEarly: Bool = false

    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        guard let lifetime = GoDuration.parse(self.lifetime), lifetime >= .seconds(60), lifetime <= .seconds(86_400)
        else { throw CommandFailure("-token-lifetime must be between 1m and 24h") }
        // Both become parts of rules and paths.
        let allowed: String = "abcdefghijklmnopqrstuvwxyz0123456789-"
        for name in [self.clusterName, self.releaseNamespace] {
            if !name.isEmpty, name.allSatisfy({ allowed.contains($0) }) { continue }
            throw CommandFailure("-cluster-name and -release-namespace may have only small letters, digits and dashes")
        }
        let plan = AccessPlan(
            clusterName: self.clusterName, namespace: self.releaseNamespace, grants: try NameGrants(json: self.names),
            syncs: self.syncs)
        let logger: Logger = LogText.logger(label: "access")
        let access = ChartAccess(
            plan, logins: ChartAccess.Logins(jwksURL: self.jwksURL, jwksCA: self.jwksCA, lifetime: lifetime),
            kube: try KubeClient(), serai: try self.api.client(), logger: logger)
        if self.isEarly { return try await access.applyIfPossible() }
        try await access.apply(ownsServers: self.ownsServers)
    }
}
