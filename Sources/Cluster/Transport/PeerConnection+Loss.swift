import NIOConcurrencyHelpers
import NIOCore

extension PeerConnection {
    /// How many packets of the present connection the network has lost on their way to the peer. Nil without a connection.
    ///
    /// This is `tcpi_total_retrans` without `tcpi_dsack_dups`, the packets that have arrived twice. They are the words 25 and 54
    /// of `struct tcp_info` in linux/tcp.h. The C library's version of it ends before the second. It stays 0 before Linux 4.19.
    public func lostPackets() async -> Int? {
        guard let socket = self.state.withLockedValue({ $0.channel }) as? any SocketOptionProvider else { return nil }
        let asked: EventLoopFuture<SIMD64<UInt32>> = socket.unsafeGetSocketOption(level: .tcp, name: .tcp_info)
        // Only the number is awaited. Optimized code of Swift 6.3 crashes when a continuation returns the whole vector.
        return try? await asked.map { Int($0[25]) - Int($0[54]) }.get()
    }
}
