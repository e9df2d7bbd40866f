import JSON

extension PodInjection {
    private static let runVolume: String = "serai-run"
    private static let loginVolume: String = "serai-login"
    /// This variable holds a hash of the container as it was injected, without the plan.
    private static let revision: String = "SERAI_INJECTION"

    /// Takes a volume or a mount.
    static func isAddedVolume(_ volume: JSONValue) -> Bool {
        [Self.runVolume, Self.loginVolume].contains(Manifest.name(volume))
    }

    static var addedVolumes: [JSONValue] {
        let token = JSONValue([
            "audience": .string(SidecarPlan.audience), "expirationSeconds": JSONValue(integer: 3600),
            "path": .string("token"),
        ])
        let file = JSONValue(texts: ["key": InjectionSettings.caKey, "path": "ca.pem"])
        let authority = JSONValue(["name": .string(InjectionSettings.caConfigMap), "items": .array([file])])
        let sources: [JSONValue] = [JSONValue(["serviceAccountToken": token]), JSONValue(["configMap": authority])]
        return [
            JSONValue(["name": .string(Self.runVolume), "emptyDir": .object([])]),
            JSONValue(["name": .string(Self.loginVolume), "projected": JSONValue(["sources": .array(sources)])]),
        ]
    }

    /// The cluster autoscaler keeps the node of a pod with an `emptyDir`, unless this annotation names the volume.
    static func allowingEviction(_ annotations: JSONValue) -> JSONValue {
        let name: String = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"
        let volumes: [String] = Annotation.list(annotations[name].text ?? "")
        if volumes.contains(Self.runVolume) { return annotations }
        return Manifest.setting(name, to: .string((volumes + [Self.runVolume]).joined(separator: ",")), in: annotations)
    }

    func addedContainers() throws(PodRefusal) -> [JSONValue] {
        let run = JSONValue(texts: ["name": Self.runVolume, "mountPath": SidecarPlan.folder])
        let login = JSONValue([
            "name": .string(Self.loginVolume), "mountPath": .string(SidecarPlan.loginFolder), "readOnly": .bool(true),
        ])
        var first: [String: JSONValue] = [
            "imagePullPolicy": .string(self.settings.pullPolicy), "env": .array(Self.environment),
            "terminationMessagePolicy": .string("FallbackToLogsOnError"),
        ]
        first["resources"] = try self.resources()
        var proxy: [String: JSONValue] = first

        first["name"] = .string(SidecarPlan.initContainer)
        first["image"] = .string(self.settings.image)
        first["command"] = Manifest.texts(["/usr/bin/serai", "kubernetes", "prepare-pod", "-to", SidecarPlan.folder])
        first["securityContext"] = Self.security(redirects: self.plan.isTransparent)
        first["volumeMounts"] = .array([run])

        proxy["name"] = .string(SidecarPlan.proxyContainer)
        proxy["image"] = .string(self.settings.envoyImage)
        proxy["command"] = Manifest.texts([SidecarPlan.program, "kubernetes", "sidecar"])
        proxy["securityContext"] = Self.security(redirects: false)
        proxy["volumeMounts"] = .array([run, login])
        proxy["restartPolicy"] = .string("Always")
        proxy["startupProbe"] = JSONValue([
            "httpGet": Manifest.statusRequest(SidecarPlan.readyPath), "periodSeconds": JSONValue(integer: 1),
            "timeoutSeconds": JSONValue(integer: 2), "failureThreshold": JSONValue(integer: 600),
        ])
        return [self.withPlan(JSONValue(first)), self.withPlan(JSONValue(proxy))]
    }

    /// An earlier container of the same revision stays. Another webhook may have changed it, such as for a registry's mirror.
    private func withPlan(_ fresh: JSONValue) -> JSONValue {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325  // FNV-1a
        for byte: UInt8 in fresh.encoded() { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
        let revision = String(hash, radix: 16)
        let kept: JSONValue? = self.earlier.first { (old: JSONValue) -> Bool in
            old["name"] == fresh["name"] && Manifest.variable(Self.revision, of: old) == revision
        }
        let container: JSONValue = kept ?? fresh
        let own: [JSONValue] = [
            Manifest.pair(SidecarPlan.variable, self.plan.text), Manifest.pair(Self.revision, revision),
        ]
        let names: [String] = own.map(Manifest.name)
        let others: [JSONValue] = container["env"].elements.filter { !names.contains(Manifest.name($0)) }
        return Manifest.setting("env", to: .array(own + others), in: container)
    }

    private static var environment: [JSONValue] {
        let fields: [(String, String)] = [
            ("POD_NAME", "metadata.name"), ("POD_NAMESPACE", "metadata.namespace"), ("POD_UID", "metadata.uid"),
            ("POD_IP", "status.podIP"),
        ]
        var variables: [JSONValue] = [
            Manifest.pair("HOME", SidecarPlan.folder), Manifest.pair("TMPDIR", SidecarPlan.folder),
        ]
        for (name, path) in fields {
            let source = JSONValue(["fieldRef": JSONValue(texts: ["fieldPath": path])])
            variables.append(JSONValue(["name": .string(name), "valueFrom": source]))
        }
        return variables
    }

    /// Without redirection this passes the `restricted` profile. Only root gets an added capability.
    private static func security(redirects: Bool) -> JSONValue {
        var capabilities: [String: JSONValue] = ["drop": Manifest.texts(["ALL"])]
        if redirects { capabilities["add"] = Manifest.texts(["NET_ADMIN"]) }
        let user = JSONValue(integer: redirects ? 0 : SidecarPlan.proxyUID)
        return JSONValue([
            "runAsUser": user, "runAsGroup": user, "runAsNonRoot": .bool(!redirects),
            "allowPrivilegeEscalation": .bool(false), "readOnlyRootFilesystem": .bool(true),
            "capabilities": JSONValue(capabilities), "seccompProfile": JSONValue(texts: ["type": "RuntimeDefault"]),
        ])
    }
}
