import Glibc
import HealthChecks
import Testing
import Units

/// Linux gives the connections to one address one client port after another, and does not leave out the port of that address.
/// If nothing listens there, every 14,000th attempt or so connects a socket to itself. Linux sometimes skips a port, and then
/// it takes another round.
@Suite(.timeLimit(.minutes(1))) struct SelfConnectionTests {
    /// Returns whether the connection has reached itself.
    private func connect(to port: UInt16) -> Bool {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(descriptor) }
        // The port must be free again at once.
        var ending = linger(l_onoff: 1, l_linger: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &ending, socklen_t(MemoryLayout<linger>.size))
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        return withUnsafeBytes(of: &address) { bytes in
            bytes.withMemoryRebound(to: sockaddr.self) {
                Glibc.connect(descriptor, $0.baseAddress, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
            }
        }
    }

    @Test func aConnectionToItselfIsNoService() async throws {
        let port = 40_000 + 2 * UInt16.random(in: 0..<5000)
        let attempts = 200_000
        try #require((0..<attempts).contains { _ in self.connect(to: port) })
        // Nothing happens for some time now. The checks make the last attempts.
        for _ in 0..<11_000 { _ = self.connect(to: port) }
        let plan = CheckPlan(
            id: "tcp", kind: .probe(TCPProbe(host: "127.0.0.1", port: Int(port))), interval: .zero)
        let wrong = await withTaskGroup { group in
            for _ in 0..<8 {
                group.addTask { await reports(plan, count: 1000).filter { $0.status != .critical }.count }
            }
            return await group.reduce(0, +)
        }
        #expect(wrong == 0)
    }
}
