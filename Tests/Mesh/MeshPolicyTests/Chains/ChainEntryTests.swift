import MeshPolicy
import Testing

/// Tests the checks of a single router, splitter or resolver, without the other entries.
struct ChainEntryTests {
    private func refusal(_ kind: String, _ fields: String) -> String {
        ConfigEntry.refusal(#"{"Kind":"service-\#(kind)","Name":"web",\#(fields)}"#)
    }

    @Test(
        arguments: [
            (#""PathExact":"x""#, #"PathExact doesn't start with '/': "x""#),
            (#""PathPrefix":"/a","PathExact":"/b""#, "should only contain at most one of"),
            (#""PathRegex":"/(""#, #"PathRegex: "/(" can't be read"#),
            (#""PathPrefix":"/a\nb""#, "PathPrefix contains a control character"),
            (#""Header":[{"Exact":"x"}]"#, "Header[0] missing required Name field"),
            (
                #""Header":[{"Name":"a","Present":true},{"Name":"b"}]"#,
                "Header[1] should only contain one of Present, Exact,"
            ),
            (#""Header":[{"Name":"a b","Present":true}]"#, #"Header[0] "a b" is no header's name"#),
            (#""QueryParam":[{"Name":"a","Exact":"1","Regex":"1"}]"#, "QueryParam[0] should only contain one of"),
            (#""Methods":["get","GET"]"#, #"Methods contains "GET" more than once"#),
            (#""Methods":["fetch"]"#, #"Methods contains an invalid method "FETCH""#),
        ])
    func aMatchThatCannotBeIsRefused(_ match: String, _ text: String) {
        let refusal = self.refusal("router", #""Routes":[{},{"Match":{"HTTP":{\#(match)}}}]"#)
        #expect(refusal.hasPrefix("Route[1] \(text)"), "\(refusal)")
    }

    @Test(
        arguments: [
            (#""PrefixRewrite":"/""#, "cannot make use of PrefixRewrite without configuring either PathExact or"),
            (#""RetryOn":["sometimes"]"#, #"contains an invalid retry condition: "sometimes""#),
            (#""RetryOnStatusCodes":[20]"#, "RetryOnStatusCodes contains an invalid status code: 20"),
            (#""NumRetries":-1"#, "NumRetries must be a number from 0"),
            (#""RequestHeaders":{"Set":{"x-forwarded-client-cert":"me"}}"#, "RequestHeaders.Set: "),
        ])
    func aDestinationThatCannotBeIsRefused(_ destination: String, _ text: String) {
        let refusal = self.refusal("router", #""Routes":[{"Destination":{\#(destination)}}]"#)
        #expect(refusal.hasPrefix("Route[0] \(text)"), "\(refusal)")
    }

    @Test(
        arguments: [
            ("", "no splits configured"),
            (#"{"Weight":99.99}"#, "the sum of all split weights must be 100, not 99.989998"),
            (#"{"Weight":110},{"Weight":-10,"Service":"b"}"#, "Splits[1].Weight must not be negative"),
            (
                #"{"Weight":50},{"Weight":50,"Service":"WEB"}"#,
                #"split destination occurs more than once: service="WEB", subset="", namespace="""#
            ),
        ])
    func splitsThatDoNotAddUpAreRefused(_ splits: String, _ text: String) {
        #expect(self.refusal("splitter", #""Splits":[\#(splits)]"#) == text)
    }

    @Test(
        arguments: [
            (#""Subsets":{"":{}}"#, "Subset defined with empty name"),
            (#""Subsets":{"a-":{}}"#, #"Subset "a-" is invalid: must be 63 characters or fewer"#),
            (
                #""Subsets":{"a":{"Filter":"Service.Meta.v = 1"}}"#,
                #"Filter for subset "a" is not a valid expression: "#
            ),
            (#""DefaultSubset":"b""#, #"DefaultSubset "b" is not a valid subset"#),
            (#""Redirect":{}"#, "Redirect is empty"),
            (
                #""Redirect":{"Service":"b"},"Failover":{"*":{"Service":"c"}}"#,
                "Redirect and Failover cannot both be set"
            ),
            (#""Redirect":{"ServiceSubset":"b"}"#, "Redirect.ServiceSubset defined without Redirect.Service"),
            (
                #""Redirect":{"Service":"b","Peer":"east","Datacenter":"x"}"#,
                "Redirect.Peer cannot be set with Redirect.Datacenter"
            ),
            (#""Failover":{"b":{"Service":"c"}}"#, #"Bad Failover["b"]: not a valid subset"#),
            (#""Failover":{"*":{}}"#, #"Bad Failover["*"] one of Service, ServiceSubset, Namespace, or"#),
            (
                #""Failover":{"*":{"ServiceSubset":"b"}}"#,
                #"Bad Failover["*"].ServiceSubset "b" is not a valid subset of """#
            ),
            (#""Failover":{"*":{"Datacenters":[""]}}"#, #"Bad Failover["*"].Datacenters: found empty datacenter"#),
            (
                #""Failover":{"*":{"Service":"b","Targets":[{"Service":"c"}]}}"#,
                #"Bad Failover["*"].Targets cannot be set"#
            ),
            (
                #""Failover":{"*":{"Targets":[{"Peer":"east","ServiceSubset":"x"}]}}"#,
                #"Bad Failover["*"].Targets[0]: Peer cannot be set with ServiceSubset"#
            ),
            (#""ConnectTimeout":"-1s""#, "Bad ConnectTimeout '-1s', must be >= 0"),
            (#""RequestTimeout":-5"#, "Bad RequestTimeout '-5ns', must be >= 0"),
            (#""PrioritizeByLocality":{"Mode":"near"}"#, "PrioritizeByLocality.Mode"),
        ])
    func aResolverThatLeadsNowhereIsRefused(_ fields: String, _ text: String) {
        let refusal = self.refusal("resolver", fields)
        #expect(refusal.hasPrefix(text), "\(refusal)")
    }

    @Test(
        arguments: [
            (#""Policy":"fair""#, #"Bad LoadBalancer policy: "fair" is not supported"#),
            (
                #""Policy":"maglev","RingHashConfig":{"MinimumRingSize":5}"#,
                #"Bad LoadBalancer configuration. RingHashConfig specified for incompatible load balancing policy "maglev""#
            ),
            (
                #""Policy":"random","HashPolicies":[{"SourceIP":true}]"#,
                #"Bad LoadBalancer configuration: HashPolicies specified for non-hash-based Policy: "random""#
            ),
            (
                #""Policy":"maglev","HashPolicies":[{"Field":"header"}]"#,
                #"Bad LoadBalancer HashPolicy[0]: Field "header" was specified without a FieldValue"#
            ),
            (
                #""Policy":"maglev","HashPolicies":[{"Field":"cookie","FieldValue":"c","CookieConfig":{"Session":true,"TTL":"1s"}}]"#,
                "Bad LoadBalancer HashPolicy[0]: a session cookie has no TTL"
            ),
            (
                #""Policy":"ring_hash","RingHashConfig":{"MinimumRingSize":9,"MaximumRingSize":8}"#,
                "Bad LoadBalancer configuration. MinimumRingSize and MaximumRingSize must be in order and at most 8388608"
            ),
        ])
    func aLoadBalancerThatEnvoyWouldRefuseIsRefused(_ fields: String, _ text: String) {
        #expect(self.refusal("resolver", #""LoadBalancer":{\#(fields)}"#) == text)
    }

    @Test func weightsAndMethodsAreStoredAsTheyCount() throws {
        let splitter = try ConfigEntry(
            #"{"kind":"service-splitter","name":"a","splits":[{"weight":33.333},{"weight":"66.667","service":"b"}]}"#)
        #expect(splitter.text.contains(#""Splits":[{"Weight":33.33},{"Weight":66.67,"Service":"b"}]"#))
        let router = try ConfigEntry(
            #"{"kind":"service-router","name":"a","routes":[{"match":{"http":{"methods":["put"]}}},{"match":{}}]}"#)
        #expect(router.text.contains(#""Routes":[{"Match":{"HTTP":{"Methods":["PUT"]}}},{"Match":{}}]"#))
    }
}
