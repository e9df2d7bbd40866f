import JSON
import Units

public struct InjectionSettings: Sendable {
    public var image: String
    public var envoyImage: String
    public var pullPolicy: String
    public var pullSecrets: [String]
    public var agent: String
    public var authMethod: String
    public var grants: NameGrants
    /// The mode of a pod without the annotation `transparent-proxy`.
    public var isTransparent: Bool
    /// The resources for which the pod's namespace refuses containers without a limit.
    public var demandedLimits: Set<String> = []

    /// Sidecars mount this ConfigMap of their own namespace.
    public static let caConfigMap: String = "serai-ca"
    public static let caKey: String = "ca.pem"

    public init(
        image: String, envoyImage: String, pullPolicy: String, agent: String, authMethod: String, grants: NameGrants,
        isTransparent: Bool, pullSecrets: [String] = []
    ) {
        self.image = image
        self.envoyImage = envoyImage
        self.pullPolicy = pullPolicy
        self.pullSecrets = pullSecrets
        self.agent = agent
        self.authMethod = authMethod
        self.grants = grants
        self.isTransparent = isTransparent
    }
}

/// The decision about one `AdmissionReview`.
public struct PodReview: Sendable {
    public enum Verdict: Sendable, Equatable {
        case untouched
        /// The operations of a JSON patch. There are none if the pod has all that it needs.
        case injected([JSONValue])
        case refused(String)
    }

    public let uid: String
    public let namespace: String
    public let isDryRun: Bool
    public private(set) var verdict: Verdict = .untouched
    public var warnings: [String] = []
    /// False if the pod sets no limit. A quota on limits would then refuse it without its sidecar, too.
    public private(set) var hasLimits: Bool = false

    /// Nil if the bytes are not a review.
    public init?(_ bytes: [UInt8], settings: InjectionSettings) {
        guard let review: JSONValue = try? JSONValue.parseWhole(bytes), let uid: String = review["request"]["uid"].text
        else { return nil }
        let request: JSONValue = review["request"]
        self.uid = uid
        // The pod itself may still lack its namespace, name and uid.
        self.namespace = request["namespace"].text ?? ""
        self.isDryRun = request["dryRun"].flag == true
        let (kind, object): (String?, JSONValue) = (request["kind"]["kind"].text, request["object"])
        guard kind == "Pod" else {
            self.advise(on: object, kind == "CronJob" ? object["spec"]["jobTemplate"] : object, settings)
            return
        }
        self.hasLimits = object["spec"]["containers"].elements.contains { !$0["resources"]["limits"].fields.isEmpty }
        if request["operation"].text == "CREATE" { self.judge(object, settings) }
    }

    /// The resources whose limit a quota counts, and for which no LimitRange has a default. Takes the lists of a namespace.
    public static func demandedLimits(quotas: JSONValue, ranges: JSONValue) -> Set<String> {
        let defaults: [JSONValue] = ranges["items"].elements.flatMap { $0["spec"]["limits"].elements }
        let resources: Set<String> = ["cpu", "memory"]
        return resources.filter { (resource: String) -> Bool in
            quotas["items"].elements.contains { !$0["spec"]["hard"]["limits." + resource].isNull }
                && defaults.allSatisfy { $0["default"][resource].isNull }
        }
    }

    /// True if a pod that has not ended asks for a sidecar, and has none.
    public static func lacksSidecar(_ pod: JSONValue) -> Bool {
        let meta = ObjectMeta(of: pod)
        let phase: String = pod["status"]["phase"].text ?? ""
        if meta.isTerminating || phase == "Succeeded" || phase == "Failed" { return false }
        if Annotation.flag(meta.annotations["connect-inject"] ?? "false") == false { return false }
        return !pod["spec"]["initContainers"].elements.contains { Manifest.name($0) == SidecarPlan.proxyContainer }
    }

    private mutating func judge(_ pod: JSONValue, _ settings: InjectionSettings) {
        var injection = PodInjection(pod, namespace: self.namespace, settings: settings)
        do {
            if try injection.flag("connect-inject") == true { self.verdict = .injected(try injection.patch()) }
        } catch {
            self.verdict = .refused(error.text)
        }
        self.warnings = injection.warnings
        guard injection.meta.annotations["connect-inject"] == nil else { return }
        self.warnings = injection.meta.annotations.keys.sorted().map {
            "\(Annotation.prefix)\($0) has no effect without \(Annotation.prefix)connect-inject"
        }
    }

    /// A controller creates the pods of a workload, and nobody sees its warnings. So the workload's author gets them.
    private mutating func advise(on workload: JSONValue, _ owner: JSONValue, _ settings: InjectionSettings) {
        self.judge(owner["spec"]["template"], settings)
        if case .refused(let reason) = self.verdict { self.warnings.insert("pods will be refused: \(reason)", at: 0) }
        if self.verdict == .untouched, ObjectMeta(of: workload).annotations["connect-inject"] != nil {
            self.warnings.append("\(Annotation.prefix)connect-inject has no effect here: put it on the pod's template")
        }
        self.verdict = .untouched
    }

    /// The `AdmissionReview` for the API server.
    public var answer: JSONValue { Self.answer(to: self.uid, self.verdict, warnings: self.warnings) }

    public static func answer(to uid: String, _ verdict: Verdict, warnings: [String]) -> JSONValue {
        var response: [String: JSONValue] = ["uid": .string(uid), "allowed": .bool(true)]
        switch verdict {
        case .untouched: break
        case .injected(let patch):
            if patch.isEmpty { break }
            response["patchType"] = .string("JSONPatch")
            response["patch"] = .string(Base64.encode(JSONValue.array(patch).encoded()))
        case .refused(let reason):
            response["allowed"] = .bool(false)
            response["status"] = JSONValue(["code": JSONValue(integer: 400), "message": .string(reason)])
        }
        // The API server drops a warning that has a control character.
        let warnings: [String] = warnings.prefix(32).map { String($0.prefix(256)).printable }
        if !warnings.isEmpty { response["warnings"] = Manifest.texts(warnings) }
        return JSONValue([
            "apiVersion": .string("admission.k8s.io/v1"), "kind": .string("AdmissionReview"),
            "response": JSONValue(response),
        ])
    }
}

struct PodRefusal: Error {
    let text: String

    init(_ text: String) { self.text = text }

    init(annotation name: String, _ value: String, _ fault: String) {
        self.text = "\(Annotation.prefix)\(name): \(String(value.prefix(100)).debugDescription) \(fault)"
    }
}
