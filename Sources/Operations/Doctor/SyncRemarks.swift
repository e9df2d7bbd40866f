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
            summary: "The sync of \(Words.count(count, "cluster")) leaves out Services or annotations.",
            remedy:
                "Correct the Services that sync-problems names. Their Events and the controller's log have the causes. "
                + "The command needs node:read.",
            command: #"serai catalog nodes -detailed -filter '"sync-problems" in Meta'"#)
        return Remarks(findings: [finding])
    }
}
