import Glibc
import NIOCore

extension SocketAddress {
    /// All addresses of a host, in the system's order and with the port 0. It blocks the thread.
    static func all(of host: String) throws(NameLookupError) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var first: UnsafeMutablePointer<addrinfo>?
        let code: Int32 = getaddrinfo(host, nil, &hints, &first)
        guard code == 0 else {
            let reason: String = code == EAI_NONAME ? "no such host" : String(cString: gai_strerror(code)).lowercased()
            throw NameLookupError(host: host, reason: reason)
        }
        defer { freeaddrinfo(first) }
        var found: [SocketAddress] = []
        var next: UnsafeMutablePointer<addrinfo>? = first
        while let item = next {
            if let address = item.pointee.ai_addr {
                let bytes = UnsafeRawPointer(address)
                switch item.pointee.ai_family {
                case AF_INET: found.append(SocketAddress(bytes.loadUnaligned(as: sockaddr_in.self), host: host))
                case AF_INET6: found.append(SocketAddress(bytes.loadUnaligned(as: sockaddr_in6.self), host: host))
                default: break
                }
            }
            next = item.pointee.ai_next
        }
        return found
    }
}
