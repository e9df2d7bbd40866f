import FoundationEssentials
import HCL
import MeshPolicy
import Testing

struct ConfigEntryTests {
    /// The expected texts are from Consul 1.8.7, for the kinds that it knows.
    @Test(
        arguments: [
            (
                #"{"kind":"service-defaults","name":"web","protocol":"http","mesh_gateway":{"mode":"local"},"Meta":{"a":"b"}}"#,
                #"{"Kind":"service-defaults","Name":"web","Protocol":"http","MeshGateway":{"Mode":"local"},"Expose":{},"Meta":{"a":"b"}}"#
            ),
            (
                #"{"Name":"e","Kind":"service-defaults","Expose":{"Checks":true,"Paths":[{"Path":"/h","LocalPathPort":80,"ListenerPort":81}]},"ModifyIndex":7}"#,
                #"{"Kind":"service-defaults","Name":"e","Protocol":"","MeshGateway":{},"Expose":{"Checks":true,"Paths":[{"ListenerPort":81,"Path":"/h","LocalPathPort":80,"ParsedFromCheck":false}]}}"#
            ),
            (
                #"{"Kind":"proxy-defaults","Name":"Global","Config":{"protocol":"http","x":{"Y_z":1}}}"#,
                #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http","x":{"Y_z":1}},"MeshGateway":{},"Expose":{}}"#
            ),
            (
                #"{"Kind":"proxy-defaults"}"#,
                #"{"Kind":"proxy-defaults","Name":"global","Config":null,"MeshGateway":{},"Expose":{}}"#
            ),
            (
                #"{"Kind":"mesh","Name":"mesh","TLS":{"Incoming":{"TLSMinVersion":"TLSv1_3"}}}"#,
                #"{"Kind":"mesh","TransparentProxy":{},"TLS":{"Incoming":{"TLSMinVersion":"TLSv1_3"}}}"#
            ),
            (
                #"{"Kind":"ingress-gateway","Name":"gw","TLS":{"Enabled":true},"Listeners":[{"Port":9000,"Services":[{"Name":"db"}]}]}"#,
                #"{"Kind":"ingress-gateway","Name":"gw","TLS":{"Enabled":true},"Listeners":[{"Port":9000,"Protocol":"tcp","Services":[{"Name":"db","Hosts":null}]}]}"#
            ),
            (
                #"{"Kind":"service-intentions","Name":"api","Sources":[{"Name":"*","Action":"deny"},{"Name":"web","Action":"allow"}]}"#,
                #"{"Kind":"service-intentions","Name":"api","Sources":[{"Name":"web","Action":"allow","Precedence":9,"Type":"consul"},{"Name":"*","Action":"deny","Precedence":8,"Type":"consul"}]}"#
            ),
            (
                #"{"Kind":"terminating-gateway","Name":"tg","Services":[{"Name":"ext","CAFile":"/x","Namespace":"default"}]}"#,
                #"{"Kind":"terminating-gateway","Name":"tg","Services":[{"Name":"ext","CAFile":"/x"}]}"#
            ),
        ])
    func anEntryIsKeptAsTheAPIShowsIt(_ written: String, _ kept: String) throws {
        let entry = try ConfigEntry(written)
        #expect(entry.text == kept)
        // Reading the result must give the same text, because that is how users change an entry.
        #expect(try ConfigEntry(entry.text).text == kept)
    }

    @Test(
        arguments: [
            (#"{"Kind":"service-defaults","Name":"a","MeshGateway":{"Mode":"local"}}"#, []),
            (#"{"Kind":"proxy-defaults","MeshGateway":{"Mode":"remote"}}"#, []),
            (#"{"Kind":"proxy-defaults","MeshGateway":{"Mode":"none"}}"#, []),
            (
                #"{"Kind":"service-defaults","Name":"a","ExternalSNI":"x","UpstreamConfig":{"Defaults":{"MeshGateway":{"Mode":"near"}},"Overrides":[{"Name":"b","MeshGateway":{"Mode":"far"}}]}}"#,
                [
                    "UpstreamConfig.Defaults.MeshGateway.Mode", "UpstreamConfig.Overrides[0].MeshGateway.Mode",
                ]
            ),
            (#"{"Kind":"mesh","Peering":{"PeerThroughMeshGateways":true}}"#, ["Peering.PeerThroughMeshGateways"]),
            (#"{"Kind":"exported-services","Services":[{"Name":"web"}]}"#, ["Services[0]"]),
            (#"{"Kind":"service-defaults","Name":"a","Protocol":"http"}"#, []),
        ])
    func settingsWithoutEffectAreNamed(_ written: String, _ named: [String]) throws {
        let found = try ConfigEntry(written).settingsWithoutEffect
        #expect(found.map { $0.components(separatedBy: " has no effect").first } == named)
    }

    @Test func blocksOfHCLAreWhatListsOfJSONAre() throws {
        let entry = try ConfigEntry(
            hcl: """
                Kind = "service-intentions"
                Name = "api"
                Sources {
                  Name = "web"
                  Permissions {
                    Action = "allow"
                    HTTP {
                      PathPrefix = "/v1"
                      Methods    = "GET"
                      Header { Name = "X-A", Present = true }
                    }
                  }
                }
                """)
        let intention = try #require(entry.intentions.first)
        let match = HTTPMatch(
            path: .prefix("/v1"), headers: [HeaderMatch(name: "x-a", value: .present)], methods: ["GET"])
        #expect(intention.rule == .permissions([Permission(action: .allow, http: match)]))
        #expect(entry.intentions.count == 1 && intention.source == "web" && intention.destination == "api")
    }

    @Test(
        arguments: [
            (#"{"Name":"a"}"#, "Payload does not contain a kind/Kind key at the top level"),
            (#"{"Kind":"foo","Name":"a"}"#, "invalid config entry kind: foo"),
            (#"{"Kind":"service-defaults"}"#, "Name is required"),
            (#"{"Kind":"service-defaults","Name":"a","foo":1}"#, #"invalid config key "foo""#),
            (
                #"{"Kind":"service-defaults","Name":"a","MeshGateway":{"q":1},"foo":1}"#,
                "2 errors occurred:\n\t* invalid config key \"foo\"\n\t* invalid config key \"MeshGateway.q\"\n\n"
            ),
            (
                #"{"Kind":"service-intentions","Name":"a","Sources":[{"Name":"b","Action":"deny","Foo":1}]}"#,
                #"invalid config key "Sources[0].Foo""#
            ),
            (#"{"Kind":"service-defaults","Name":"a","Protocol":{}}"#, "'Protocol' expected type 'string', got 'map'"),
            (
                #"{"Kind":"ingress-gateway","Name":"a","Listeners":[{"Port":"x"}]}"#,
                "'Listeners[0].Port' expected type 'int', got 'string'"
            ),
        ])
    func whatHasNotTheFormOfItsKindIsRefused(_ json: String, _ text: String) {
        #expect(ConfigEntry.refusal(json) == text)
    }

    @Test(
        arguments: [
            (
                #""Kind":"service-defaults","TransparentProxy":{"OutboundListenerPort":70000}"#,
                "TransparentProxy.OutboundListenerPort: must be a port"
            ),
            (#""Kind":"service-defaults","MutualTLSMode":"lax""#, "MutualTLSMode: "),
            (
                #""Kind":"proxy-defaults","Config":{"opentelemetry_address":"http://collector:4317"}"#,
                "Config.opentelemetry_address: must be a host with a port"
            ),
            (
                #""Kind":"proxy-defaults","Config":{"opentelemetry_percent":"lots"}"#,
                "Config.opentelemetry_percent: must be"
            ),
            (
                #""Kind":"service-defaults","RateLimits":{"InstanceLevel":{"Routes":[{"PathExact":"/"}]}}"#,
                "RateLimits.InstanceLevel.Routes[0].RequestsPerSecond"
            ),
            (
                #""Kind":"service-defaults","UpstreamConfig":{"Overrides":[{"Protocol":"tcp"}]}"#,
                "UpstreamConfig.Overrides[0].Name"
            ),
            (
                #""Kind":"proxy-defaults","EnvoyExtensions":[{"Name":"builtin/lua"}]"#,
                "EnvoyExtensions[0].Arguments.Listener: is required"
            ),
            (
                #""Kind":"mesh","HTTP":{"Incoming":{"RequestNormalization":{"InsecureDisablePathNormalization":true}}}"#,
                "HTTP.Incoming.RequestNormalization.InsecureDisablePathNormalization: not offered"
            ),
            (#""Kind":"mesh","TLS":{"Incoming":{"TLSMinVersion":"TLSv1_0"}}"#, "TLS.Incoming.TLSMinVersion: "),
            (
                #""Kind":"mesh","TLS":{"Outgoing":{"CipherSuites":["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256","NOPE"]}}"#,
                "TLS.Outgoing.CipherSuites[1]: "
            ),
            (
                #""Kind":"mesh","TLS":{"Incoming":{"CipherSuites":["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"]}}"#,
                "TLS.Incoming.CipherSuites: must have one with ECDSA"
            ),
            (
                #""Kind":"proxy-defaults","AccessLogs":{"Enabled":true,"TextFormat":"%REQ(:PATH)% %NOPE%"}"#,
                "AccessLogs.TextFormat: %NOPE% is no command"
            ),
            (
                #""Kind":"proxy-defaults","AccessLogs":{"Enabled":true,"JSONFormat":"{\"a\":\"%REQ%\"}"}"#,
                "AccessLogs.JSONFormat: %REQ% needs"
            ),
            (
                #""Kind":"service-defaults","Expose":{"Paths":[{"Path":"/h","LocalPathPort":80}]}"#,
                "Expose.Paths[0].ListenerPort: "
            ),
            (#""Kind":"service-resolver","Redirect":{"Peer":"*"}"#, "Redirect.Peer: cannot use wildcard"),
        ])
    func whatNothingWouldHoldToIsRefusedWithItsPath(_ fields: String, _ beginning: String) {
        let isOnly: Bool = [#""Kind":"mesh""#, #""Kind":"proxy-defaults""#].contains { fields.hasPrefix($0) }
        let refusal = ConfigEntry.refusal(#"{"Name":"\#(isOnly ? "" : "a")",\#(fields)}"#)
        #expect(refusal.hasPrefix(beginning), "\(refusal)")
    }

    @Test(
        arguments: [
            (#"[]"#, "Sources: "), (#"[{"Action":"allow"}]"#, "Sources[0].Name: "),
            (#"[{"Name":"w*","Action":"allow"}]"#, "Sources[0].Name: wildcard character '*'"),
            (#"[{"Name":"a"}]"#, "Sources[0].Action: must be set to 'allow' or 'deny'"),
            (#"[{"Name":"a","Action":"allow"},{"Name":"A","Action":"deny"}]"#, "Sources[1].Name: "),
            (#"[{"Name":"a","Action":"allow","Type":"x"}]"#, "Sources[0].Type: must be set to 'consul'"),
            (#"[{"Name":"a","Action":"allow","Peer":"*"}]"#, "Sources[0].Peer: cannot use wildcard"),
            (
                #"[{"Name":"a","Action":"allow","Permissions":[{"Action":"allow","HTTP":{"PathExact":"/"}}]}]"#,
                "Sources[0].Action: must be omitted"
            ),
            (#"[{"Name":"a","Permissions":[{"Action":"allow"}]}]"#, "Sources[0].Permissions[0].HTTP: is required"),
            (
                #"[{"Name":"a","Permissions":[{"Action":"allow","HTTP":{"PathExact":"a"}}]}]"#,
                "Sources[0].Permissions[0].HTTP.PathExact: doesn't start with '/'"
            ),
            (
                #"[{"Name":"a","Permissions":[{"Action":"allow","HTTP":{"PathExact":"/a","PathRegex":"/a"}}]}]"#,
                "Sources[0].Permissions[0].HTTP.PathRegex: should only contain at most one"
            ),
            (
                #"[{"Name":"a","Permissions":[{"Action":"allow","HTTP":{"PathRegex":"a)|(b"}}]}]"#,
                "Sources[0].Permissions[0].HTTP.PathRegex: "
            ),
            (
                #"[{"Name":"a","Permissions":[{"Action":"allow","HTTP":{"Header":[{"Name":"x"}]}}]}]"#,
                "Sources[0].Permissions[0].HTTP.Header[0].Present: "
            ),
            (
                #"[{"Name":"a","Permissions":[{"Action":"allow","HTTP":{"Methods":["get"]}}]}]"#,
                "Sources[0].Permissions[0].HTTP.Methods[0]: "
            ),
            (
                #"[{"Name":"a","Permissions":[{"Action":"deny","HTTP":{"PathExact":"/"},"JWT":{"Providers":[{"Name":"x"}]}}]}]"#,
                "Sources[0].Permissions[0].JWT: not offered"
            ),
        ])
    func anIntentionThatSaysTooMuchOrTooLittleIsRefused(_ sources: String, _ beginning: String) {
        let refusal = ConfigEntry.refusal(#"{"Kind":"service-intentions","Name":"api","Sources":\#(sources)}"#)
        #expect(refusal.hasPrefix(beginning), "\(refusal)")
    }

    @Test(
        arguments: [
            (#"{"Port":0,"Services":[{"Name":"a"}]}"#, "Listeners[0].Port: "),
            (#"{"Port":1,"Protocol":"foo","Services":[{"Name":"a"}]}"#, "Listeners[0].Protocol: protocol must be"),
            (#"{"Port":1}"#, "Listeners[0].Services: No service declared for listener with port 1"),
            (#"{"Port":1,"Services":[{"Name":"a"},{"Name":"b"}]}"#, "Listeners[0].Services: Multiple services"),
            (#"{"Port":1,"Services":[{"Name":"*"}]}"#, "Listeners[0].Services[0].Name: Wildcard service name"),
            (#"{"Port":1,"Protocol":"http","Services":[{"Name":""}]}"#, "Listeners[0].Services[0].Name: Service name"),
            (
                #"{"Port":1,"Protocol":"http","Services":[{"Name":"a","Hosts":["x"]},{"Name":"b","Hosts":["X"]}]}"#,
                "Listeners[0].Services[1].Hosts[0]: Hosts must be unique"
            ),
            (
                #"{"Port":1,"Protocol":"http","Services":[{"Name":"a","Hosts":["x:99999"]}]}"#,
                "Listeners[0].Services[0].Hosts[0]: "
            ),
            (
                #"{"Port":1,"Services":[{"Name":"a"}]},{"Port":1,"Services":[{"Name":"b"}]}"#,
                "Listeners[1].Port: port 1"
            ),
            (
                #"{"Port":1,"Protocol":"http","Services":[{"Name":"a","RequestHeaders":{"Set":{"X-Forwarded-Client-Cert":"x"}}}]}"#,
                "Listeners[0].Services[0].RequestHeaders.Set: "
            ),
            (
                #"{"Port":1,"Protocol":"http","Services":[{"Name":"a","RequestHeaders":{"Add":{"x":"50%"}}}]}"#,
                #"Listeners[0].Services[0].RequestHeaders.Add["x"]: a '%' begins a command"#
            ),
            (
                #"{"Port":1,"Protocol":"http","Services":[{"Name":"a","ResponseHeaders":{"Remove":["Host"]}}]}"#,
                "Listeners[0].Services[0].ResponseHeaders.Remove: "
            ),
        ])
    func aGatewayThatCannotBeIsRefused(_ listeners: String, _ beginning: String) {
        let refusal = ConfigEntry.refusal(#"{"Kind":"ingress-gateway","Name":"gw","Listeners":[\#(listeners)]}"#)
        #expect(refusal.hasPrefix(beginning), "\(refusal)")
    }

    @Test(arguments: [
        "", "100%%", "%START_TIME(%Y/%m/%dT%H:%M:%S%z)% %REQ(X-ENVOY-ORIGINAL-PATH?:PATH):40% %PROTOCOL%\n",
        "%RESPONSE_CODE%%BYTES_SENT%",
    ])
    func whatEveryEnvoyFillsInIsTaken(_ format: String) throws {
        let text = String(decoding: try JSONEncoder().encode(format), as: UTF8.self)
        let refusal = ConfigEntry.refusal(
            #"{"Kind":"proxy-defaults","Name":"global","AccessLogs":{"Enabled":true,"TextFormat":\#(text)}}"#)
        #expect(refusal == "")
    }

    @Test(arguments: [
        "%", "50% off", "%PROTOCOL", "%REQ(X%", "%REQ()%", "%protocol%", "%PROTOCOL:%", "%PROTOCOL:9%", "%PROTOCOL(x)%",
        "%%%",
    ])
    func whatSomeEnvoyWouldRefuseIsRefused(_ format: String) throws {
        let refusal = ConfigEntry.refusal(
            #"{"Kind":"proxy-defaults","Name":"global","AccessLogs":{"Enabled":true,"TextFormat":"\#(format)"}}"#)
        #expect(refusal.hasPrefix("AccessLogs.TextFormat: "), "\(refusal)")
    }

    /// Entries that have no effect yet, or not without further fields. Earlier versions accepted them, too.
    @Test func whatWaitsForMoreOfTheMeshIsKept() throws {
        for json in [
            #"{"Kind":"inline-certificate","Name":"c","Certificate":"x"}"#,
            #"{"Kind":"service-resolver","Name":"web"}"#,
            #"{"Kind":"jwt-provider","Name":"j","Issuer":"i","JSONWebKeySet":{"Local":{"JWKS":"e30="}}}"#,
        ] { #expect(ConfigEntry.refusal(json) == "") }
        #expect(try ConfigEntry(#"{"Kind":"exported-services"}"#).name == "default")
    }

    @Test func hostileEntriesAreRefusedAndNeverATrap() {
        let deep = String(repeating: "[", count: 5000) + String(repeating: "]", count: 5000)
        for value in [
            "1e400", "-1", "9223372036854775807", "99999999999999999999", "[[[]]]", "[null]", "null", "{}", deep,
        ] {
            for name in ["Name", "Sources", "Listeners", "LocalConnectTimeoutMs", "Expose", "Meta", "Config"] {
                for kind in ConfigEntry.Kind.allCases {
                    _ = ConfigEntry.refusal(
                        #"{"Kind":"\#(kind.rawValue)","Name":"\#(kind.onlyName ?? "a")","\#(name)":\#(value)}"#)
                }
            }
        }
    }

    @Test func changedIntentionsKeepWhatElseTheEntrySays() throws {
        let entry = try ConfigEntry(
            #"{"Kind":"service-intentions","Name":"api","Meta":{"a":"b"},"Sources":[{"Name":"web","Action":"allow"}]}"#)
        var intentions = entry.intentions
        let permission = Permission(
            action: .deny,
            http: HTTPMatch(
                path: .regex("/a.*"),
                headers: [HeaderMatch(name: "x", value: .suffix("y"), ignoresCase: true, isInverted: true)],
                methods: ["PUT"]))
        intentions.append(
            Intention(source: "cron", destination: "api", rule: .permissions([permission]), meta: ["k": "v"]))
        let changed = try #require(try ConfigEntry.holding(intentions, toward: "api", replacing: entry))
        #expect(changed.intentions.map(\.source) == ["web", "cron"])
        #expect(changed.intentions[1].rule == .permissions([permission]) && changed.intentions[1].meta == ["k": "v"])
        #expect(changed.text.contains(#""Meta":{"a":"b"}"#))
        #expect(try ConfigEntry.holding([], toward: "api", replacing: entry) == nil)
    }
}
