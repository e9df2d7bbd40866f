import FoundationEssentials
import Protocol

extension PeerHeader {
    public init(_ name: String, _ value: String) {
        self.init()
        self.name = name
        self.value = value
    }
}

extension PeerHTTPRequest {
    /// - Parameter token: "" for none.
    public init(_ method: String, _ target: String, token: String = "", body: [UInt8] = []) {
        self.init()
        self.method = method
        self.target = target
        self.body = .init(body)
        if !token.isEmpty { self.headers = [PeerHeader("X-Consul-Token", token)] }
    }
}
