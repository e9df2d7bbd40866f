/// Headers that are used only between a client agent and its server.
public enum ForwardedHeader {
    /// The name of the agent that passes on a client's request. A node's own requests lack it.
    public static let origin: String = "X-Serai-Agent"
    /// How long the agent waits for the answer, in milliseconds.
    public static let timeLimit = "X-Serai-Patience"
    /// The id of the node that forwarded the request as a UUID, from its certificate.
    public static let agentID = "X-Serai-Agent-Id"
    /// The address of the client that has sent the request's token to the agent. For a request without a token: the
    /// address of a client on another machine than the agent.
    public static let client = "X-Serai-Client"
    /// In an answer: this request certainly added nothing to the log. The header says nothing about an earlier attempt
    /// at another server.
    public static let notPlaced = "X-Serai-Not-Placed"
    /// In a request: the agent has an audit file. In the answer: what its line needs, as JSON.
    public static let audit = "X-Serai-Audit"
    /// The agent has seen another history a short time ago. So the request's `?index` may be from that one.
    public static let newHistory = "X-Serai-New-History"
    /// The node that the client has asked has `translate_wan_addrs`.
    public static let translates: String = "X-Serai-Translate"
    /// In a request: the tag of the body that the agent has for this target. In an answer: the tag of its body, which is left
    /// out if the agent has it. An answer has it only if the request has this header, which may be empty.
    public static let body: String = "X-Serai-Body"
    /// In an answer with the status 413: the real status and the id of a body that the agent can fetch in parts. The other
    /// headers are those of the real answer.
    /// In a request: the agent can fetch parts, so the server may also use them for a body that would fit.
    public static let parts: String = "X-Serai-Parts"
    /// In a request over a link: the node that the client has asked. It only tells callers apart.
    public static let farNode: String = "X-Serai-Far-Node"
    /// In a refusal: other responses fill the memory, so a read may succeed soon.
    public static let lacksMemory: String = "X-Serai-Lacks-Memory"
}
