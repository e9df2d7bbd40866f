import JSON
import KubeMapping
import TestSupport
import Testing
import Units

@Suite struct InjectionTests {
    private static let sample: String = #"""
        {"serviceAccountName": "web", "future": 1, "imagePullSecrets": [{"name": "own"}],
         "initContainers": [{"name": "migrate"}], "containers": [{"name": "app",
         "ports": [{"containerPort": 53, "protocol": "UDP"}, {"name": "http", "containerPort": 8080},
                   {"name": "db", "containerPort": 5432}],
         "env": [{"name": "URL", "value": "$(MY_DB_CONNECT_SERVICE_PORT)"}],
         "startupProbe": {"tcpSocket": {"port": "http"}, "timeoutSeconds": 3},
         "readinessProbe": {"httpGet": {"port": 8080, "path": "a?$$", "scheme": "HTTPS",
                                        "httpHeaders": [{"name": "A", "value": "$(POD_IP)"}]}},
         "livenessProbe": {"grpc": {"port": 9000, "service": "live"}}}]}
        """#
    private static let choices: [(String, [String])] = [
        ("connect-inject", ["True", "1"]), ("connect-service", ["web"]), ("connect-service-port", ["http", "81"]),
        ("connect-service-upstreams", ["my-db:db", "a:1:dc2, b.svc.far.peer:2", "prepared_query:q:3"]),
        ("service-tags", ["a, $(HOME)"]), ("service-meta-k", ["$$", "\\$"]), ("transparent-proxy", ["true", "false"]),
        ("transparent-proxy-exclude-outbound-cidrs", ["10.0.0.0/8, ::1"]), ("transparent-proxy-exclude-uids", ["0"]),
        ("sidecar-proxy-cpu-limit", ["10m", "0"]), ("sidecar-proxy-memory-request", ["1.5Gi", "1e6"]),
        ("enable-metrics", ["true", "false"]),
    ]

    private func settings(image: String = "serai") -> InjectionSettings {
        InjectionSettings(
            image: image, envoyImage: "envoy", pullPolicy: "Never", agent: "agent", authMethod: "kubernetes",
            grants: NameGrants(["shop": ["web"]]), isTransparent: false, pullSecrets: ["own", "chart"])
    }

    private func pod(_ annotations: [String: String], spec: JSONValue? = nil) throws -> JSONValue {
        var all: [String: String] = [Annotation.prefix + "connect-inject": "true"]
        for (name, value) in annotations { all[Annotation.prefix + name] = value }
        let sample: JSONValue = try JSONValue.parse(Self.sample)
        return JSONValue(["metadata": JSONValue(["annotations": JSONValue(texts: all)]), "spec": spec ?? sample])
    }

    private func request(_ pod: JSONValue) -> [UInt8] {
        let fields: [String: JSONValue] = [
            "uid": .string("u"), "namespace": .string("shop"), "operation": .string("CREATE"),
            "kind": JSONValue(texts: ["kind": "Pod"]), "object": pod,
        ]
        return JSONValue(["request": JSONValue(fields)]).encoded()
    }

    private func response(_ pod: JSONValue, image: String = "serai") -> JSONValue {
        PodReview(self.request(pod), settings: self.settings(image: image))?.answer["response"] ?? JSONValue.null
    }

    private func refusal(_ pod: JSONValue) -> String { self.response(pod)["status"]["message"].text ?? "" }

    private func admitted(_ pod: JSONValue, image: String = "serai") throws -> JSONValue {
        let response: JSONValue = self.response(pod, image: image)
        try #require(response["allowed"].flag == true, "\(response)")
        guard let patch: String = response["patch"].text else { return pod }
        var result: JSONValue = pod
        for step: JSONValue in try JSONValue.parse(try Base64.decode(patch)).elements {
            let path: [String] = (step["path"].text ?? "").split(separator: "/").map { String($0) }
            result = Manifest.setting(
                path[0], to: Manifest.setting(path[1], to: step["value"], in: result[path[0]]), in: result)
        }
        return result
    }

    private func plan(_ pod: JSONValue) throws -> SidecarPlan {
        let text: String = pod["spec"]["initContainers"].elements[1]["env"].elements[0]["value"].text ?? ""
        #expect(!text.contains("$"))
        return try SidecarPlan(text: text)
    }

    @Test func aContainerThatALaterWebhookPutsFirstDoesNotGiveTheServiceItsPort() throws {
        let first = try self.admitted(self.pod([:]))
        let other = try JSONValue.parse(#"{"name": "other", "ports": [{"containerPort": 7}]}"#)
        let spec = Manifest.setting(
            "containers", to: .array([other] + first["spec"]["containers"].elements), in: first["spec"])
        let second = try self.admitted(Manifest.setting("spec", to: spec, in: first))
        #expect(try self.plan(second).port == 8080)
        let evictable = second["metadata"]["annotations"][
            "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"]
        #expect(evictable.text == "serai-run")
    }

    private func annotations(_ random: inout SeededGenerator) -> [String: String] {
        var chosen: [String: String] = [:]
        for (name, values) in Self.choices where random.chance(50) { chosen[name] = random.pick(values) }
        return chosen
    }

    @Test func aSecondInjectionChangesNothingAndAnEditedCopyEqualsAFreshPod() throws {
        var random = SeededGenerator(seed: Mutations.seed)
        for _ in 0..<60 {
            let first: [String: String] = self.annotations(&random)
            let second: [String: String] = self.annotations(&random)
            let once: JSONValue = try self.admitted(self.pod(first))
            #expect(try self.admitted(once) == once)
            let secrets: [String] = once["spec"]["imagePullSecrets"].elements.compactMap { $0["name"].text }
            #expect(secrets == ["own", "chart"])
            #expect(try self.plan(once).meta["k"] == first["service-meta-k"])
            let copy: JSONValue = try self.admitted(self.pod(second, spec: once["spec"]), image: "newer")
            let fresh: JSONValue = try self.admitted(self.pod(second), image: "newer")
            #expect(copy["spec"]["containers"] == fresh["spec"]["containers"])
            #expect(copy["spec"]["volumes"] == fresh["spec"]["volumes"])
            let copied: [JSONValue] = copy["spec"]["initContainers"].elements.dropLast()
            let wanted: [JSONValue] = fresh["spec"]["initContainers"].elements.dropLast()
            #expect(copied == wanted)
        }
    }

    @Test func thePlanHasPortsProbesAndUpstreams() throws {
        let upstreams: String = "my-db:db, a:1:dc2,b.svc.far.peer:2,c.svc.default.ns.dc3.dc:3,prepared_query:q:4"
        let pod: JSONValue = try self.admitted(self.pod(["connect-service-upstreams": upstreams]))
        let plan: SidecarPlan = try self.plan(pod)
        #expect(plan.port == 8080)
        let targets: [String] = plan.upstreams.map { "\($0.name)/\($0.port)/\($0.datacenter)/\($0.peer)" }
        #expect(targets == ["my-db/5432//", "a/1/dc2/", "b/2//far", "c/3/dc3/", "q/4//"])
        let probes: [String] = plan.probes.map { "\($0.kind) \($0.port) \($0.timeoutSeconds) \($0.path)\($0.service)" }
        #expect(probes == ["tcp 8080 3 ", "https 8080 1 /a?$$", "grpc 9000 1 live"])
        let app: JSONValue = pod["spec"]["containers"].elements[0]
        let variables: [String] = app["env"].elements.suffix(2).compactMap { $0["name"].text }
        #expect(variables == ["MY_DB_CONNECT_SERVICE_PORT", "URL"])
        #expect(app["livenessProbe"]["grpc"].isNull)
        let mounts: [Int] = pod["spec"]["initContainers"].elements.map { $0["volumeMounts"].elements.count }
        #expect(mounts == [1, 2, 0])
    }

    @Test func theChangeOfAnotherWebhookSurvives() throws {
        let once = String(decoding: try self.admitted(self.pod([:])).encoded(), as: UTF8.self)
        let mirrored: JSONValue = try JSONValue.parse(once.replacing("\"envoy\"", with: "\"mirror/envoy\""))
        #expect(try self.admitted(mirrored) == mirrored)
    }

    @Test func aJobNeedsNoPortAndAnUnsupportedAnnotationWarns() throws {
        let spec: JSONValue = try JSONValue.parse(#"{"serviceAccountName": "web", "containers": [{"name": "job"}]}"#)
        let job: JSONValue = try self.pod(["envoy-extra-args": "-l debug"], spec: spec)
        #expect(try self.plan(self.admitted(job)).port == 0)
        let warnings: [String] = self.response(job)["warnings"].elements.compactMap(\.text)
        #expect(warnings == ["consul.hashicorp.com/envoy-extra-args is not supported, and has no effect"])
    }

    @Test(arguments: [
        ["prometheus-scrape-port": "http"], ["prometheus-scrape-port": "19000"], ["prometheus-scrape-path": "a b"],
        ["service-metrics-port": "19000"], ["service-metrics-port": "20200"], ["enable-metrics": "yes"],
    ])
    func aWrongSettingOfMetricsOpensNothingAndWarns(wrong: [String: String]) throws {
        let pod = try self.pod(["enable-metrics": "true", "enable-metrics-merging": "true"].merging(wrong) { $1 })
        #expect(try self.plan(self.admitted(pod)).metrics == nil)
        #expect(self.response(pod)["warnings"].elements.contains { $0.text?.contains("serves no metrics") == true })
    }

    @Test func aRefusalNamesItsCause() throws {
        let wrong: [String: [String]] = [
            "connect-inject": ["ture", ""], "connect-service": ["db"], "connect-service-port": ["0", "none", "20000"],
            "connect-service-upstreams": [
                "a", "prepared_query", ":1", "a:8080", "a:1,b:1", "a:1,a:2", "a.svc.x.ns:1", "a:19000",
            ],
            "service-meta-pod-uid": ["x"], "service-meta-a.b": ["x"], "transparent-proxy": ["yes"],
            "transparent-proxy-exclude-outbound-cidrs": ["10.0.0.0/33", "/"], "transparent-proxy-exclude-uids": ["-1"],
            "transparent-proxy-overwrite-probes": ["no"], "sidecar-proxy-memory-limit": ["1GB", "-1", ""],
        ]
        for (name, values) in wrong {
            for value in values {
                let reason: String = self.refusal(try self.pod([name: value]))
                #expect(reason.hasPrefix(Annotation.prefix + name), "\(name): \(value)")
            }
        }
        let fields: [(String, String, String)] = [
            ("hostNetwork", "true", "hostNetwork"), ("securityContext", #"{"runAsUser": 5995}"#, "runAsUser"),
            ("serviceAccountName", "\"db\"", "names.shop"),
            ("initContainers", #"[{"name": "serai-proxy"}]"#, "serai-proxy"),
            ("containers", #"[{"volumeMounts": [{"name": "serai-login"}]}]"#, "serai-login"),
            ("containers", #"[{"ports": [{"containerPort": 20300}]}]"#, "20300"),
        ]
        for (name, value, cause) in fields {
            let spec: JSONValue = try Manifest.setting(
                name, to: JSONValue.parse(value), in: JSONValue.parse(Self.sample))
            let reason: String = self.refusal(try self.pod([:], spec: spec))
            #expect(reason.contains(cause))
        }
    }

    @Test func mutatedReviewsGetAnAnswer() throws {
        var random = SeededGenerator(seed: Mutations.seed)
        var samples: [[UInt8]] = []
        for _ in 0..<4 {
            let pod: JSONValue = try self.pod(self.annotations(&random))
            samples += [self.request(pod), self.request(try self.admitted(pod))]
        }
        var answered: Int = 0
        for bytes: [UInt8] in Mutations(
            of: samples, words: [":", ",", ".svc", "-", "9223372036854775807"], count: 3000)
        {
            guard let review = PodReview(bytes, settings: self.settings()) else { continue }
            #expect(review.answer["response"]["allowed"].flag != nil)
            answered += 1
        }
        #expect(answered > 0)
    }

    @Test func noValueOfAnAnnotationGivesAPodWithoutASidecar() throws {
        for (name, values) in Self.choices {
            let samples: [[UInt8]] = values.map { Array($0.utf8) }
            for bytes: [UInt8] in Mutations(
                of: samples, words: [":", ",", ".svc", ".dc", "/", "\\", "e99"], count: 100)
            {
                let value = String(decoding: bytes, as: UTF8.self)
                if Annotation.flag(value) == false { continue }
                let response: JSONValue = self.response(try self.pod([name: value]))
                let reason: String = response["status"]["message"].text ?? ""
                #expect(!response["patch"].isNull || reason.contains(name), "\(name): \(value)")
            }
        }
    }

    @Test func onlyALivingPodThatAsksForASidecarLacksOne() throws {
        let bare: JSONValue = try self.pod([:])
        let declining: JSONValue = try self.pod(["connect-inject": "false"])
        let spec: JSONValue = try JSONValue.parse(#"{"initContainers": [{"name": "serai-proxy"}]}"#)
        let meshed: JSONValue = try self.pod([:], spec: spec)
        let ended = JSONValue(["metadata": bare["metadata"], "status": JSONValue(texts: ["phase": "Succeeded"])])
        #expect(PodReview.lacksSidecar(bare))
        for pod: JSONValue in [declining, meshed, ended, JSONValue.null] { #expect(!PodReview.lacksSidecar(pod)) }
    }
}
