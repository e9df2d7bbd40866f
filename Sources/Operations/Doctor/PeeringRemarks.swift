import ClusterAPI
import Diagnosis
import Units

extension [PeeringStatus] {
    /// The faults of a server's peerings. Their names and causes need `peering:read`, so the command shows those.
    public var remarks: Remarks {
        let count: Int = self.count { !$0.problem.isEmpty }
        if count == 0 { return Remarks() }
        let finding = Finding(
            "peering-unhealthy", .warning, subjects: [],
            summary:
                "\(count == 1 ? "A peering has" : "\(count) peerings have") a problem, so services may be old or missing.",
            remedy: "Correct what the list names, or delete a peering that you no longer need.",
            command: "serai peering list")
        return Remarks(findings: [finding])
    }
}
