import JSON
import MeshPolicy
import Testing

struct TracingTextTests {
    private static let types = "type.googleapis.com/envoy.config.trace"
    private static let zipkin =
        #""collector_cluster":"z","collector_endpoint":"/api/v2/spans","collector_endpoint_version":"HTTP_JSON""#

    private static func provider(_ type: String, _ settings: String) -> String {
        #"{"name":"a","typed_config":{"@type":"\#(Self.types).\#(type)",\#(settings)}}"#
    }

    private func bootstrap(_ provider: String) throws -> JSONValue {
        try #require(try TracingTexts.bootstrap(#"{"http":\#(provider)}"#)?.fields["http"])
    }

    private func refusal(_ text: String) -> String {
        ProxyConfig(["envoy_listener_tracing_json": .string(text)], of: .defaults, at: "").refusal ?? ""
    }

    @Test(arguments: [
        TracingTextTests.provider("v3.ZipkinConfig", TracingTextTests.zipkin + #","traceId128bit":true"#),
        TracingTextTests.provider("v3.DatadogConfig", #""collectorCluster":"d","service_name":"web""#),
        TracingTextTests.provider(
            "v3.OpenTelemetryConfig", #""grpc_service":{"envoyGrpc":{"cluster_name":"o"},"timeout":"0.250s"}"#),
    ])
    func theBootstrapGetsACheckedProviderAsItWasWritten(provider: String) throws {
        #expect(try self.bootstrap(provider) == (try JSONValue.parse(provider)))
    }

    @Test(arguments: [
        TracingTextTests.provider("v2.ZipkinConfig", TracingTextTests.zipkin),
        #"{"name":"envoy.zipkin","config":{"collector_cluster":"z","collector_endpoint":"/api/v1/spans"}}"#,
        #"{"config":null,"# + String(TracingTextTests.provider("v3.ZipkinConfig", TracingTextTests.zipkin).dropFirst()),
    ])
    func oldFormsBecomeThoseOfToday(provider: String) throws {
        let wanted = try JSONValue.parse(Self.provider("v3.ZipkinConfig", Self.zipkin))
        let today: [String: JSONValue] = try self.bootstrap(provider).fields
        #expect(today["typed_config"]?.fields == wanted.fields["typed_config"]?.fields)
        #expect(today["config"] == nil)
    }

    @Test(arguments: [("v3.OwnConfig", #""a":[1]"#), ("v3.DatadogConfig", #""a":[1],"collector_cluster":"d""#)])
    func whatIsNotCheckedCantKeepEnvoyFromStarting(type: String, settings: String) throws {
        let text = #"{"http":\#(Self.provider(type, settings))}"#
        #expect(try TracingTexts.bootstrap(text) == nil)
        var texts = TracingTexts()
        texts.apply(["envoy_tracing_json": .string(text)])
        #expect(String(decoding: texts.uncheckedProvider, as: UTF8.self).contains(type))
    }

    @Test func aWrongProviderIsNamedWithTheCause() {
        let wrapped = #""type_url":"\#(Self.types).v3.ZipkinConfig","value":{}"#
        let cases: [(String, String)] = [
            ("[]", " must be an object"),
            (#"{"typed_config":{}}"#, ".name is required"),
            (#"{"name":"a"}"#, " needs exactly one of typed_config, config"),
            (#"{"name":"a","config":{}}"#, #".typed_config needs an "@type""#),
            (
                Self.provider("v3.DatadogConfig", #""colector_cluster":"d""#),
                ".typed_config.collector_cluster is required"
            ),
            (Self.provider("v3.TypedStruct", wrapped), ".typed_config.collector_cluster is required"),
            (
                Self.provider("v3.ZipkinConfig", Self.zipkin.replacing("HTTP_JSON", with: "GRPC")),
                ".typed_config.collector_endpoint_version must be HTTP_JSON or HTTP_PROTO"
            ),
            (
                Self.provider("v3.ZipkinConfig", Self.zipkin + #","collectorCluster":"y""#),
                ".typed_config.collector_cluster is there twice"
            ),
            (
                Self.provider("v3.OpenTelemetryConfig", #""grpc_service":{"google_grpc":{},"timeout":"250ms"}"#),
                ".typed_config.grpc_service.timeout must be seconds"
            ),
        ]
        for (provider, cause) in cases {
            let config = ProxyConfig(["envoy_tracing_json": .string(#"{"http":\#(provider)}"#)], of: .defaults, at: "")
            let first: String = config.withoutEffect.first ?? ""
            #expect(first.hasPrefix("envoy_tracing_json has no effect: http" + cause), "\(first)")
            #expect(config.refusal == nil && config.values.isEmpty)
            let second = self.refusal(#"{"provider":\#(provider)}"#)
            #expect(second.hasPrefix("envoy_listener_tracing_json: provider" + cause), "\(second)")
        }
    }

    @Test func aWrongTextForListenersIsRefusedWithTheCause() {
        let cases: [(String, String)] = [
            ("{} {}", "it is not JSON"),
            (String(repeating: "[", count: 99) + String(repeating: "]", count: 99), "it is not JSON"),
            ("{}" + String(repeating: " ", count: 65_536), "it must have at most 64 KiB"),
            (#"{"@type":"type.googleapis.com/envoy.config.listener.v3.Listener"}"#, #""@type" must end with"#),
            (#"{"http_filters":[]}"#, #"it has no field "http_filters""#),
            (#"{"random_sampling":{"numerator":10}}"#, #"random_sampling has no field "numerator"; it has value"#),
            (#"{"random_sampling":{"value":"NaN"}}"#, "random_sampling.value must be a number from 0 to 100"),
            (#"{"max_path_tag_length":1e30}"#, "max_path_tag_length must be a whole number"),
            (#"{"spawn_upstream_span":1}"#, "spawn_upstream_span must be true or false"),
            (#"{"custom_tags":{}}"#, "custom_tags must be a list"),
            (#"{"custom_tags":[{"tag":"a"}]}"#, "custom_tags[0] needs exactly one of literal,"),
            (#"{"custom_tags":[{"tag":"a","literal":{"value":""}}]}"#, "custom_tags[0].literal.value is required"),
        ]
        for (text, cause) in cases {
            let refusal = self.refusal(text)
            #expect(refusal.hasPrefix("envoy_listener_tracing_json: " + cause), "\(refusal)")
        }
    }
}
