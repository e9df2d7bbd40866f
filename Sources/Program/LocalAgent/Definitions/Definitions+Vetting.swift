import APIModel
import Units

// Checks that don't depend on the other registrations: an agent with these settings never accepts such definitions.

extension CheckDefinition {
    /// - Throws: `invalid` if the id is reserved, the target is malformed, or the check has several types.
    public func vet(_ settings: LocalAgentSettings) throws(LocalAgentError) {
        let id = self.effectiveID
        // The catalog ignores the case of ids.
        let folded = id.asciiLowercased
        if folded == ReservedID.check.asciiLowercased || Maintenance.isMaintenance(checkID: folded) {
            throw .invalid("Invalid check: the check ID \"\(id)\" is reserved")
        }
        _ = try self.polledPlan(settings)
    }
}

extension ServiceDefinition {
    /// Validates the service, its checks and its sidecar, including the values that the sidecar inherits from its
    /// service.
    /// - Throws: `invalid`.
    public func vet(_ settings: LocalAgentSettings) throws(LocalAgentError) {
        try self.vetAlone(settings)
        guard let written = self.sidecar.first, let id = self.sidecarID else { return }
        // Only the running agent knows which ports of the range are free, so use the lowest one here.
        guard let port = written.port > 0 ? written.port : settings.sidecarPorts?.lowerBound else {
            throw SidecarDefaults.noPort
        }
        let sidecar = try SidecarDefaults.fill(written, id: id, port: port, parent: self)
        if let text = sidecar.validate() { throw .invalid("Invalid SidecarService: \(text)") }
        try sidecar.vetAlone(settings)
    }

    private func vetAlone(_ settings: LocalAgentSettings) throws(LocalAgentError) {
        try self.demandFreeID()
        for check in self.inlineChecks { try check.vet(settings) }
    }

    func demandFreeID() throws(LocalAgentError) {
        if self.effectiveID == ReservedID.service {
            throw .invalid("Validation failed: the service ID \"consul\" is reserved")
        }
    }
}

/// The ids that only the leader uses, on every node.
private enum ReservedID {
    static let service = "consul"
    static let check = "serfHealth"
}
