/// `PUT /v1/catalog/remove`.
public struct RemovalAnswer: Codable, Sendable {
    /// True if the instance's agent has failed. It deregisters the instance when it returns.
    public var Pending: Bool

    public init(isPending: Bool) { self.Pending = isPending }
}
