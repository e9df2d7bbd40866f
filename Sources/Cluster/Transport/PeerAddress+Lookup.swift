import NIOCore
import NIOPosix
import Sockets
import Units

extension NameLookups {
    /// Resolves a `host:port` to a list of `address:port`, in the system's order. An IP address gives itself. One name
    /// may stand for many servers.
    public func places(of text: String, within time: Nanoseconds) async throws(TransportError) -> [String] {
        let address = try PeerAddress(text)
        if address.socketAddress != nil { return [address.description] }
        switch await self.answer(address.host, within: time) {
        case .success(let found):
            var places: [String] = []
            for one in found {
                guard let host = one.ipAddress else { continue }
                let place = PeerAddress(host: host, port: address.port).description
                if !places.contains(place) { places.append(place) }
            }
            return places
        case .failure(let error): throw .unknownHost(address.host, reason: error.reason)
        case nil: throw .unknownHost(address.host, reason: "no name server responded in time")
        }
    }
}

extension ClientBootstrap {
    /// Connects to an IP address, or to the first address of a name that answers.
    func connect(toPeer address: PeerAddress) -> EventLoopFuture<any Channel> {
        if let socket = address.socketAddress { return self.connect(to: socket) }
        return self.connect(toHost: address.host, port: address.port, by: .shared)
    }
}
