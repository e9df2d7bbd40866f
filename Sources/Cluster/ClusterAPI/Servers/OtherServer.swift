import Protocol

/// The reply of another server. `answer` is nil if the server did not answer in time, or does not know the route.
public struct OtherServer: Sendable {
    public var name: String
    public var answer: PeerHTTPResponse?
    /// Also of a refusal. Nil if no reply has come.
    public var status: Int?

    public init(name: String, reply: PeerHTTPResponse?) {
        self.name = name
        self.answer = reply?.status == 200 ? reply : nil
        self.status = reply.map { Int($0.status) }
    }
}
