/// The client that has sent a token.
public struct TokenSender: Sendable {
    /// The client's address; "" if it has none or does not matter.
    public var address: String
    /// The client agent that the client has asked; "" if it has asked this node.
    public var agent: String

    public init(address: String, agent: String = "") {
        self.address = address
        self.agent = agent
    }

    public static let unknown = TokenSender(address: "")
}
