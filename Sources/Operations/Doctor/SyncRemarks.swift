import Diagnosis
import Registry

extension Registry {
    /// A program that copies services into the catalog names its problems in its node's meta. A check would make all of
    /// those services unhealthy. The text needs `node:read`, so the command shows it.
    var syncRemarks: Remarks {
        let count: Int = self.allNodes().value.count { $0.meta["sync-problems"] != nil }
        if count == 0 { return Remarks() }
        let finding = Finding(
            "sync-incomplete", .warning, subjects: [],
            summary:
                "The sync of \(Words.count(count, "cluster")) leaves out Services, annotations or custom resources.",
            remedy:
                "Correct the objects that sync-problems names. Their Events and the controller's log have the causes. "
                + "The command needs node:read.",
            command: #"serai catalog nodes -detailed -filter '"sync-problems" in Meta'"#)
        return Remarks(findings: [finding])
    }

    /// The chart's servers name their node of Kubernetes in their meta, and sidecars name an open port in theirs.
    var podRemarks: Remarks {
        let nodes: [Node] = self.allNodes().value.filter { $0.meta["k8s-pod"] != nil }
        let places: [String] = nodes.filter { $0.name.hasPrefix("serai-server-") }.compactMap { $0.meta["k8s-node"] }
        let most: Int = Dictionary(grouping: places) { $0 }.values.map(\.count).max() ?? 0
        var notes: [String] = []
        if most > 1, most * 2 >= places.count {
            notes.append(
                "\(most) of \(places.count) servers run on one node of Kubernetes. Its loss would stop all writes.")
        }
        let open: Int = nodes.reduce(0) { (sum: Int, node: Node) -> Int in
            sum + self.services(onNode: node.name).count { $0.meta["open-port"] != nil && $0.kind.isEmpty }
        }
        if open > 0 {
            notes.append(
                "Callers can reach \(Words.count(open, "meshed pod")) around their sidecar. Those have the meta open-port: "
                    + "let them listen on 127.0.0.1.")
        }
        return Remarks(notes: notes)
    }
}
