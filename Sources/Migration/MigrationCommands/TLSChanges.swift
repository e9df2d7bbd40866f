import AgentConfig
import Glibc
import NIOCore
import Sockets

extension AgentConfiguration {
    /// What clients of the running Consul agent would find changed in its TLS under Serai. This call blocks.
    /// - Parameter authority: the file with the CA of Serai's cluster.
    func tlsChanges(authority: String) -> [String] {
        var found: [String] = []
        if let port = self.ports.grpc, self.grpcAddresses.contains(where: { Self.refusesPlainGRPC($0, port) }) {
            found.append(
                "The gRPC port \(port) has TLS now, and none with Serai. Running sidecars get no more updates until you "
                    + "start them again without TLS")
        }
        if let port = self.ports.grpcTLS, self.xdsTLS?.identity == nil {
            found.append(
                "The gRPC port \(port) gets a certificate of another CA. Let sidecars trust \(authority), too, or set a cert_file"
            )
        }
        if let port = self.ports.https, self.https?.identity == nil {
            found.append(
                "The HTTPS port \(port) gets a certificate of another CA. Let clients trust \(authority), too, or set a cert_file"
            )
        }
        return found
    }

    /// Which settings give `ports.grpc` TLS depends on Consul's version, so this asks the port. Without TLS, it answers the
    /// preface of HTTP/2 with a SETTINGS frame (RFC 9113, 3.4).
    private static func refusesPlainGRPC(_ host: String, _ port: Int) -> Bool {
        let near: String = host == "0.0.0.0" ? "127.0.0.1" : host == "::" ? "::1" : host
        let address: SocketAddress?
        if host.hasPrefix("unix://") {
            address = try? SocketAddress(unixDomainSocketPath: String(host.dropFirst("unix://".count)))
        } else {
            address = try? SocketAddress(ipAddress: near, port: port)
        }
        guard let address else { return false }
        let file: Int32 = Glibc.socket(address.protocol.rawValue, Int32(SOCK_STREAM.rawValue), 0)
        guard file >= 0 else { return false }
        defer { _ = Glibc.close(file) }
        var limit: timeval = .init(tv_sec: 10, tv_usec: 0)
        for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
            _ = setsockopt(file, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
        }
        guard address.withSockAddr({ Glibc.connect(file, $0, socklen_t($1)) }) == 0 else { return false }
        let preface: [UInt8] = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
        _ = Glibc.send(file, preface, preface.count, Int32(MSG_NOSIGNAL))
        var head: [UInt8] = [0, 0, 0, 0]
        let count: Int = Glibc.recv(file, &head, 4, Int32(MSG_WAITALL))
        let settingsFrame: UInt8 = 4
        return count != 4 || head[3] != settingsFrame
    }
}
