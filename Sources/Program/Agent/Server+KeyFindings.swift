import Certificates
import Diagnosis
import Server

extension Server {
    /// What `serai doctor` says while the cluster's key is being replaced. The old key works until the end of that.
    var keyFindings: [Finding] {
        guard let step = self.authority.secret.step else { return [] }
        let finding = Finding(
            "key-replacement-unfinished", .warning, subjects: [],
            summary: "The replacement of the cluster's key is at the step \"\(step)\", so the old key still works.",
            remedy: "Follow it to its end. The command names the nodes that it waits for; -force goes on without them.",
            command: "serai cluster rotate-key")
        return [finding]
    }
}
