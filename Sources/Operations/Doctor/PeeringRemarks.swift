import ClusterAPI
import Diagnosis
import Registry
import Units

extension PeeringAPI {
    /// The faults of a server's peerings. Their names and causes need `peering:read`, so the command shows those.
    public func remarks(in registry: Registry) -> Remarks {
        var remarks: Remarks = self.statuses(in: registry).remarks
        // The peer may be gone for good, so this is no fault.
        if self.untoldDeletions(in: registry) > 0 {
            remarks.notes.append(
                "A deleted peer has not responded since, and keeps its last rows. The leader tries to tell it each minute."
            )
        }
        return remarks
    }
}

extension [PeeringStatus] {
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
