import Registry

/// The `Weights` of an instance. With its health they decide whether it gets calls in the mesh. Proxies obey this, and
/// the web interface, `doctor` and `connect explain` show it.
public struct CallWeights: Sendable, Decodable {
    private var passing: UInt32
    private var warning: UInt32

    private enum CodingKeys: String, CodingKey {
        case passing = "Passing"
        case warning = "Warning"
    }

    public init(passing: UInt32 = 1, warning: UInt32 = 1) { (self.passing, self.warning) = (passing, warning) }

    /// The instance's share of the calls. With 0 it gets none.
    /// - Parameter onlyPassing: the setting of the subset which is called.
    public func weight(in status: CheckStatus, onlyPassing: Bool) -> UInt32 {
        switch status {
        case .passing: self.passing
        case .warning: onlyPassing ? 0 : self.warning
        case .critical: 0
        }
    }

    /// The same from an answer of the API.
    /// - Parameter checks: the statuses of the node's and the instance's checks.
    public func weight(checks: [String], onlyPassing: Bool) -> UInt32 {
        let worst: CheckStatus? = [CheckStatus.critical, .warning].first { checks.contains($0.rawValue) }
        return self.weight(in: worst ?? .passing, onlyPassing: onlyPassing)
    }
}

extension ServiceHealth {
    public func callWeight(onlyPassing: Bool = false) -> UInt32 {
        CallWeights(passing: self.service.weightPassing, warning: self.service.weightWarning)
            .weight(in: self.status, onlyPassing: onlyPassing)
    }

    public func getsCalls(onlyPassing: Bool = false) -> Bool { self.callWeight(onlyPassing: onlyPassing) > 0 }
}
