import AccessPolicy
import Filter
import JSON
import KubeController
import KubeMapping
import Testing
import Units

@Suite struct AccessPlanTests {
    private static let namespaces: [String] = ["shop", "shop-2", "serai"]
    private static let accounts: [String] = [
        "web", "web-2", "my-web", "consul", "consul-2", "web-sidecar-proxy", "web-sidecar-proxy-2", "serai-controller",
        "mesh-gateway",
    ]

    @Test func bindingRulesAndRevocationsAgreeWithTheGrants() throws {
        var random = SplitMix64(seed: 1)
        let choices: [String] = Self.accounts + ["*", "web*", "web-*", "con*", "web-sidecar-proxy*"]
        for round in 0..<40 {
            var patterns: [String: [String]] = [:]
            for namespace in Self.namespaces {
                patterns[namespace] = Array(choices.shuffled(using: &random).prefix(round % 5))
            }
            let grants = NameGrants(patterns)
            let syncs: Bool = round % 2 == 0
            let (hasResources, hasGateway) = (round % 3 == 0, round % 7 < 3)
            let plan = AccessPlan(
                clusterName: "one", namespace: "serai", grants: grants, syncs: syncs, hasResources: hasResources,
                hasGateway: hasGateway)
            for rule in plan.rules {
                #expect(rule.method == (rule.bindName == "${value.account}" ? "one" : "one_sync"))
            }
            let filters: [(type: String, filter: RowFilter<ProvenIdentity>)] = try plan.rules.map { rule in
                (type: rule.bindType, filter: try AuthMethodSettings.Kind.jwt.filter(rule.selector))
            }
            for namespace in Self.namespaces {
                for account in Self.accounts {
                    let identity = ProvenIdentity(values: ["namespace": namespace, "account": account])
                    let bound: [String] = filters.filter { $0.filter.admits(identity) }.map { $0.type }
                    let isGateway = hasGateway && namespace == "serai" && account == "mesh-gateway"
                    let isGranted: Bool = grants.allows(account, in: namespace) || isGateway
                    let isController: Bool =
                        syncs && namespace == "serai" && account == "serai-controller"
                    #expect(bound.contains("service") == isGranted, "\(identity) with \(patterns)")
                    #expect(bound.contains("policy") == isController, "\(identity)")

                    let name: String = #""Name": "\#(namespace)/\#(account)-0123abcd""#
                    let service: JSONValue = try JSONValue.parse(
                        #"{\#(name), "ServiceIdentities": [{"ServiceName": "\#(account)"}]}"#)
                    let sync: JSONValue = try JSONValue.parse(#"{\#(name), "Policies": [{"Name": "k8s-sync-one"}]}"#)
                    #expect(plan.revokes(service) != isGranted, "\(identity) with \(patterns)")
                    #expect(plan.revokes(sync) != isController, "\(identity)")
                }
            }
        }
    }
}
