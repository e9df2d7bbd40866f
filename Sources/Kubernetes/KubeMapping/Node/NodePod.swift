import JSON

/// The facts about a pod that its node's agent needs.
public struct NodePod: KubeObject {
    /// The raw values are the outputs of the pod's check.
    public enum Stage: String, Sendable, CaseIterable {
        case ready = "The pod is ready"
        case unready = "The pod is not ready"
        case terminating = "The pod is terminating"
        case ended = "The pod has ended"
    }

    public var meta: ObjectMeta
    /// The name of its service account.
    public var service: String
    public var stage: Stage

    public init(_ json: JSONValue) {
        self.meta = ObjectMeta(of: json)
        self.service = json["spec"]["serviceAccountName"].text ?? ""
        let phase: String? = json["status"]["phase"].text
        let ready: JSONValue? = json["status"]["conditions"].elements.first { $0["type"].text == "Ready" }
        if phase == "Succeeded" || phase == "Failed" {
            self.stage = .ended
        } else if self.meta.isTerminating {
            // Such a pod keeps the condition `Ready` while its containers run.
            self.stage = .terminating
        } else {
            self.stage = ready?["status"].text == "True" ? .ready : .unready
        }
    }
}

/// Names one pod. A registration can claim any uid, so a fact about a pod counts only for all three names together.
public struct PodReference: Sendable, Hashable, Comparable {
    let namespace: String
    private let name: String
    let uid: String

    init(_ pod: NodePod) {
        self.namespace = pod.meta.namespace
        self.name = pod.meta.name
        self.uid = pod.meta.uid
    }

    /// Nil unless the service has the id and the metadata of a `PodInstance`.
    init?(claimedBy service: NodePods.Service) {
        guard let uid = service.meta[PodInstance.uidKey], service.id == PodInstance.id(service: service.name, uid: uid),
            let namespace = service.meta[PodInstance.namespaceKey], Self.isName(namespace),
            let name = service.meta[PodInstance.nameKey], Self.isName(name)
        else { return nil }
        self.namespace = namespace
        self.name = name
        self.uid = uid
    }

    /// The pod's path at the API server.
    public var path: String { "/api/v1/namespaces/\(self.namespace)/pods/\(self.name)" }

    public static func < (left: PodReference, right: PodReference) -> Bool {
        (left.uid, left.namespace, left.name) < (right.uid, right.namespace, right.name)
    }

    /// Other texts could lead `path` to another object.
    private static func isName(_ text: String) -> Bool {
        guard !text.isEmpty, text.utf8.count <= 253, text.first != "." else { return false }
        return text.allSatisfy { $0.isASCII && ($0.isLowercase || $0.isNumber || "-.".contains($0)) }
    }
}
