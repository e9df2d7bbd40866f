import CNIOLinux  // The compiler finds the socket addresses of C there first.
import Glibc
import NIOCore
import NIOPosix

/// A bound UDP socket. SwiftNIO reads from it, but can't choose the source address of an answer. The system would choose the
/// address that is closest to the client. But clients drop answers that don't come from the address that they asked.
public struct DatagramSocket: Sendable {
    let descriptor: CInt
    /// True if the socket is bound to all addresses. Incoming packets then say which address they were sent to.
    let isForAllAddresses: Bool

    public init(boundTo address: SocketAddress) throws {
        let descriptor = socket(address.protocol.rawValue, CInt(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        if descriptor < 0 { throw IOError(errnoCode: errno, reason: "socket") }
        let bound = address.withSockAddr { bind(descriptor, $0, socklen_t($1)) }
        if bound != 0 {
            let code = errno
            close(descriptor)
            throw IOError(errnoCode: code, reason: "bind")
        }
        self.descriptor = descriptor
        self.isForAllAddresses = (address as SocketAddress?).bytes.allSatisfy { $0 == 0 }
    }

    /// Creates a channel that reads from this socket. The socket is closed together with the channel, or if this throws.
    /// - Parameter prepare: sets the options and handlers of the channel, on its event loop.
    public func channel(
        on group: any EventLoopGroup, prepare: @escaping @Sendable (any Channel) throws -> Void
    ) async throws -> any Channel {
        try await DatagramBootstrap(group: group)
            .channelInitializer { channel in
                do {
                    try prepare(channel)
                    return channel.eventLoop.makeSucceededVoidFuture()
                } catch {
                    // SwiftNIO leaves a channel open when its initializer fails.
                    return channel.close().flatMapThrowing { throw error }
                }
            }
            .withBoundSocket(self.descriptor).get()
    }

    enum Sending {
        /// Sent, or refused by the system. For the client, a refusal is the same as a lost packet, and it asks again.
        case done
        /// The network accepts no more data at the moment.
        case full
    }

    /// - Parameter asked: the address that the question was sent to. Nil means that the system chooses the source address.
    func send(_ bytes: [UInt8], to client: SocketAddress, from asked: NIOPacketInfo?) -> Sending {
        let control = asked.flatMap { Self.control($0) } ?? []
        var failure = self.send(bytes, to: client, control)
        // A broadcast or multicast address can't be the source address of an answer.
        if failure == EINVAL, !control.isEmpty { failure = self.send(bytes, to: client, []) }
        return failure == EAGAIN || failure == ENOBUFS ? .full : .done
    }

    /// Returns the error number, or 0.
    private func send(_ bytes: [UInt8], to client: SocketAddress, _ control: [UInt8]) -> CInt {
        var (bytes, control) = (bytes, control)
        return client.withSockAddr { address, length in
            bytes.withUnsafeMutableBytes { bytes in
                control.withUnsafeMutableBytes { control in
                    var piece = iovec(iov_base: bytes.baseAddress, iov_len: bytes.count)
                    return withUnsafeMutablePointer(to: &piece) { piece in
                        var message = msghdr()
                        message.msg_name = UnsafeMutableRawPointer(mutating: address)
                        message.msg_namelen = socklen_t(length)
                        message.msg_iov = piece
                        message.msg_iovlen = 1
                        message.msg_control = control.isEmpty ? nil : control.baseAddress
                        message.msg_controllen = control.count
                        while sendmsg(self.descriptor, &message, CInt(MSG_DONTWAIT | MSG_NOSIGNAL)) < 0 {
                            if errno != EINTR { return errno }
                        }
                        return 0
                    }
                }
            }
        }
    }

    /// The control message that sets the source address (ip(7), ipv6(7)). The routing table chooses the interface. Only
    /// link-local addresses need their interface.
    private static func control(_ asked: NIOPacketInfo) -> [UInt8]? {
        switch asked.destinationAddress {
        case .v4(let address):
            var info = in_pktinfo()
            info.ipi_spec_dst = address.address.sin_addr
            return self.control(info, level: CInt(IPPROTO_IP), type: IP_PKTINFO)
        case .v6(let address):
            // The same layout as `in6_pktinfo`.
            var info = (address: address.address.sin6_addr, link: UInt32(0))
            let isOfLink = withUnsafeBytes(of: info.address) { $0[0] == 0xFE && $0[1] & 0xC0 == 0x80 }
            if isOfLink { info.link = UInt32(clamping: asked.interfaceIndex) }
            return self.control(info, level: CInt(IPPROTO_IPV6), type: IPV6_PKTINFO)
        case .unixDomainSocket: return nil
        }
    }

    private static func control<Value>(_ value: Value, level: CInt, type: CInt) -> [UInt8] {
        let head = MemoryLayout<cmsghdr>.size
        let length = head + MemoryLayout<Value>.size
        let word = MemoryLayout<Int>.size
        var bytes = [UInt8](repeating: 0, count: (length + word - 1) / word * word)
        bytes.withUnsafeMutableBytes { bytes in
            var header = cmsghdr()
            header.cmsg_len = length
            header.cmsg_level = level
            header.cmsg_type = type
            bytes.storeBytes(of: header, as: cmsghdr.self)
            bytes.storeBytes(of: value, toByteOffset: head, as: Value.self)
        }
        return bytes
    }
}
