import AgentConfig
import Glibc
import JSON
import NIOCore
import Sockets

/// The settings of a Consul agent that would mean something else to Serai. `overrides` keeps their meaning, or `losses` names them.
struct AgentChanges {
    /// Serai reads these after Consul's files.
    private(set) var overrides: [String: JSONValue] = [:]
    /// The limits that Serai would not enforce. They stop the move.
    private(set) var losses: [String] = []

    private static let unenforced:
        [(keys: [String], applies: @Sendable (AgentConfiguration) -> Bool, instead: String)] = [
            (
                [
                    "tls_cipher_suites", "tls.defaults.tls_cipher_suites", "tls.https.tls_cipher_suites",
                    "tls.grpc.tls_cipher_suites",
                ],
                { $0.ports.https != nil || $0.ports.grpcTLS != nil }, "Serai has a fixed list of cipher suites"
            ),
            (["tls.grpc.tls_min_version"], { $0.ports.grpcTLS != nil }, "the gRPC port accepts TLS 1.2 and 1.3"),
            (["serf_lan_allowed_cidrs"], { _ in true }, "the gossip port responds to all addresses"),
        ]

    /// This call blocks.
    /// - Parameter isRunning: true if the agent runs on this machine, so that its ports can be tried.
    init(_ consul: AgentConfiguration, isRunning: Bool) {
        for row in Self.unenforced where row.applies(consul) {
            self.losses += row.keys.filter(consul.ignoredKeys.contains).map { "\($0) has no effect: \(row.instead)" }
        }
        if consul.written(at: "verify_incoming") == .bool(true),
            consul.written(at: "verify_incoming_https") == .bool(false),
            consul.https?.verifiesClients == false
        {
            self.losses.append(
                "verify_incoming_https = false overrides verify_incoming, unlike in older Consuls: HTTPS clients need no certificate"
            )
        }
        if consul.server {
            self.overrides = [
                "server": .bool(false), "bootstrap": .bool(false), "bootstrap_expect": .number("0"),
                "leave_on_terminate": .bool(consul.leaveOnTerminate),
                "skip_leave_on_interrupt": .bool(consul.skipLeaveOnInterrupt),
            ]
        }
        var listeners: [TLSListenerSettings?] = [consul.https, consul.xdsTLS]
        if isRunning, let port = consul.ports.grpc,
            consul.grpcAddresses.contains(where: {
                Self.refusesPlainGRPC($0, port) ?? (consul.https != nil && consul.xdsTLS == nil)
            })
        {
            if consul.ports.grpcTLS == nil {
                self.overrides["ports"] = JSONValue(["grpc": .number("-1"), "grpc_tls": .number("\(port)")])
                self.overrides["addresses"] = consul.written(at: "addresses.grpc").map { _ in
                    JSONValue(["grpc_tls": .string(consul.grpcAddresses.joined(separator: " "))])
                }
                listeners.append(consul.https ?? TLSListenerSettings())
            } else {
                self.losses.append("The gRPC port \(port) loses its TLS, so its sidecars need a restart")
            }
        }
        if consul.ignoredKeys.contains("auto_encrypt.tls") || consul.written(at: "auto_config.enabled") == .bool(true),
            listeners.contains(where: { $0 != nil && $0?.identity == nil })
        {
            var block: [String: JSONValue] = ["use_mesh_ca": .bool(true)]
            // A moved machine ignores the block `auto_config`.
            for name in ["dns_san", "ip_san"] {
                block[name] = consul.written(at: "auto_config.\(name)s").flatMap {
                    try? JSONValue.parse(Array($0.json.utf8))
                }
            }
            self.overrides["auto_encrypt"] = JSONValue(block)
        }
    }

    /// Which settings give `ports.grpc` TLS depends on Consul's version, so this asks the port. Without TLS, it answers the
    /// preface of HTTP/2 with a SETTINGS frame (RFC 9113, 3.4).
    /// - Returns: nil if the port is closed. The rule of older Consuls applies then, which keeps TLS.
    private static func refusesPlainGRPC(_ host: String, _ port: Int) -> Bool? {
        let near: String = host == "0.0.0.0" ? "127.0.0.1" : host == "::" ? "::1" : host
        let address: SocketAddress?
        if host.hasPrefix("unix://") {
            address = try? SocketAddress(unixDomainSocketPath: String(host.dropFirst("unix://".count)))
        } else {
            address = try? SocketAddress(ipAddress: near, port: port)
        }
        guard let address else { return nil }
        let file: Int32 = Glibc.socket(address.protocol.rawValue, Int32(SOCK_STREAM.rawValue), 0)
        guard file >= 0 else { return nil }
        defer { _ = Glibc.close(file) }
        var limit: timeval = .init(tv_sec: 10, tv_usec: 0)
        for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
            _ = setsockopt(file, SOL_SOCKET, option, &limit, socklen_t(MemoryLayout<timeval>.size))
        }
        guard address.withSockAddr({ Glibc.connect(file, $0, socklen_t($1)) }) == 0 else { return nil }
        let preface: [UInt8] = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
        _ = Glibc.send(file, preface, preface.count, Int32(MSG_NOSIGNAL))
        var head: [UInt8] = [0, 0, 0, 0]
        let count: Int = Glibc.recv(file, &head, 4, Int32(MSG_WAITALL))
        let settingsFrame: UInt8 = 4
        return count != 4 || head[3] != settingsFrame
    }
}
