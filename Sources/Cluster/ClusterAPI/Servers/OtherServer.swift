import Protocol

/// The reply of another server. `answer` is nil if the server did not answer in time, or does not know the route.
public struct OtherServer: Sendable {
    public var name: String
    public var answer: PeerHTTPResponse?

    public init(name: String, answer: PeerHTTPResponse?) {
        self.name = name
        self.answer = answer
    }
}
