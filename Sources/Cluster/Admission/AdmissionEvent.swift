import Registry

/// A changed record, as the journal shows it.
public struct AdmissionEvent: Sendable {
    public let action: JournalRow.Action
    /// The id of a token, `all`, `JWT`, or the id of a node that is shut out.
    public let name: String
    public let node: String

    /// Nil for other documents, and for changes that are nobody's decision.
    public init?(_ before: Document?, _ after: Document?) {
        if let shutOut = ShutOut(after) {
            (self.action, self.name, self.node) = (shutOut.isLifted ? .letIn : .shutOut, shutOut.id, shutOut.node)
        } else if let join = Join(after) {
            (self.action, self.name, self.node) = (.joined, join.isByJWT ? "JWT" : join.token, join.node.name)
        } else if let revocation = Revocation(after) {
            (self.action, self.name, self.node) = (.revoked, revocation.token ?? "all", "")
        } else if before == nil, let token = KnownToken(after), token.isFromAPI {
            (self.action, self.name, self.node) = (.created, token.terms.id, token.terms.node ?? "")
        } else {
            return nil
        }
    }
}
