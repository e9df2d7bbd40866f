import ArgumentParser
import KubeController
import KubeMapping
import Terminal
import Units

/// The flags that say which service accounts may log in.
struct AccessOptions: ParsableArguments {
    @Option(name: .customLong("release-namespace"), help: .init("The chart's namespace.", valueName: "name"))
    var releaseNamespace: String

    @Option(name: .customLong("cluster-name"), help: .init("The name of this Kubernetes.", valueName: "name"))
    var clusterName: String

    @Option(name: .customLong("names"), help: .init("The service names of each namespace.", valueName: "json"))
    var names: String = "{}"

    @Option(name: .customLong("sync"), help: .init("Whether the controller may write services.", valueName: "bool"))
    var syncs: Bool = false

    @Option(name: .customLong("resources"), help: .init("Whether it may write config entries.", valueName: "bool"))
    var hasResources: Bool = false

    @Option(name: .customLong("has-gateway"), help: .init("Whether the chart runs a mesh gateway.", valueName: "bool"))
    var hasGateway: Bool = false

    @Option(name: .customLong("jwks-url"), help: .init("The keys of service account tokens.", valueName: "url"))
    var jwksURL: String

    @Option(name: .customLong("jwks-ca"), help: .init("The CA of that URL, if it is not public.", valueName: "pem"))
    var jwksCA: String?

    @Option(name: .customLong("token-lifetime"), help: .init("How long a login lasts.", valueName: "duration"))
    var lifetime: String = "1h"

    func logins() throws -> ChartAccess.Logins {
        guard let lifetime = GoDuration.parse(self.lifetime), lifetime >= .seconds(60), lifetime <= .seconds(86_400)
        else { throw CommandFailure("-token-lifetime must be between 1m and 24h") }
        return ChartAccess.Logins(jwksURL: self.jwksURL, jwksCA: self.jwksCA, lifetime: lifetime)
    }

    func plan() throws -> AccessPlan {
        // Both become parts of rules and paths.
        let allowed: String = "abcdefghijklmnopqrstuvwxyz0123456789-"
        for name in [self.clusterName, self.releaseNamespace] {
            if !name.isEmpty, name.allSatisfy({ allowed.contains($0) }) { continue }
            throw CommandFailure("-cluster-name and -release-namespace may have only small letters, digits and dashes")
        }
        return AccessPlan(
            clusterName: self.clusterName, namespace: self.releaseNamespace, grants: try NameGrants(json: self.names),
            syncs: self.syncs, hasResources: self.hasResources, hasGateway: self.hasGateway)
    }
}
