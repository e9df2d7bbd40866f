import Foundation
import NIOCore
import NIOPosix
import NIOSSL
import Synchronization
import WebClient

/// A server that sends exactly the bytes that a test specifies. It uses a free loopback port or a Unix socket.
final class RawServer: Sendable {
    enum Step: Sendable {
        case send(String)
        /// Sends zeros, in pieces as fast as the client reads them.
        case flood(Int)
        case pause(Duration)
        /// Expects a TLS handshake and another request, as the server at the end of a tunnel does.
        case secure(TLSConfiguration)
        case close
        /// Closes the connection with a reset.
        case abort
    }

    final class Seen: Sendable {
        let requests = Mutex<[String]>([])
        /// The number of connections that have ended.
        let ended = Atomic(0)
        /// The number of bytes of floods that the system has accepted.
        let sent = Atomic(0)
    }

    let channel: any Channel
    private let seen: Seen

    var port: Int { self.channel.localAddress?.port ?? 0 }
    /// The headers and bodies as received.
    var requests: [String] { self.seen.requests.withLock { $0 } }
    var ended: Int { self.seen.ended.load(ordering: .relaxed) }
    var sent: Int { self.seen.sent.load(ordering: .relaxed) }

    func url(_ path: String = "/", scheme: String = "http") throws -> WebURL {
        try WebURL("\(scheme)://127.0.0.1:\(self.port)\(path)")
    }

    /// - Parameters:
    /// - isPatient: true to wait for the complete request body before answering.
    /// - answer: returns the response for the requested path.
    init(
        socket: String? = nil, host: String = "127.0.0.1", tls: TLSConfiguration? = nil, isPatient: Bool = true,
        answer: @escaping @Sendable (String) -> [Step]
    ) async throws {
        let seen = Seen()
        self.seen = seen
        let context = try tls.map { try NIOSSLContext(configuration: $0) }
        let bootstrap = ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let context { try pipeline.addHandler(NIOSSLServerHandler(context: context)) }
                    try pipeline.addHandler(Script(seen: seen, isPatient: isPatient, answer: answer))
                }
            }
        self.channel =
            if let socket {
                try await bootstrap.bind(unixDomainSocketPath: socket, cleanupExistingSocketFile: true).get()
            } else {
                try await bootstrap.bind(host: host, port: 0).get()
            }
    }

    func close() async throws { try await self.channel.close() }

    private final class Script: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer
        private let seen: Seen
        private let isPatient: Bool
        private let answer: @Sendable (String) -> [Step]
        private var request = ""
        private var steps: ArraySlice<Step>?

        init(seen: Seen, isPatient: Bool, answer: @escaping @Sendable (String) -> [Step]) {
            self.seen = seen
            self.isPatient = isPatient
            self.answer = answer
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            if self.steps != nil { return }
            self.request += String(buffer: self.unwrapInboundIn(data))
            guard let end = self.request.firstRange(of: "\r\n\r\n")?.upperBound else { return }
            let marker = self.request.firstRange(of: "Content-Length: ")
            let length = marker.flatMap { Int(self.request[$0.upperBound...].prefix { $0.isNumber }) } ?? 0
            if self.isPatient, self.request[end...].utf8.count < length { return }
            self.seen.requests.withLock { $0.append(self.request) }
            let words = self.request.split(separator: " ", maxSplits: 2)
            self.steps = self.answer(words.count > 1 ? String(words[1]) : "")[...]
            self.go(context)
        }

        private func go(_ context: ChannelHandlerContext) {
            guard context.channel.isActive, let step = self.steps?.popFirst() else { return }
            let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
            let me = NIOLoopBound(self, eventLoop: context.eventLoop)
            switch step {
            case .send(let text):
                context.writeAndFlush(self.wrapOutboundOut(ByteBuffer(string: text)), promise: nil)
                self.go(context)
            case .flood(let count):
                let size = min(count, 65_536)
                if count > size { self.steps = [.flood(count - size)] + (self.steps ?? []) }
                context.writeAndFlush(self.wrapOutboundOut(ByteBuffer(repeating: 0x30, count: size))).whenSuccess {
                    me.value.seen.sent.add(size, ordering: .relaxed)
                    me.value.go(bound.value)
                }
            case .pause(let time):
                context.eventLoop.scheduleTask(in: TimeAmount(time)) { me.value.go(bound.value) }
            case .secure(let tls):
                (self.request, self.steps) = ("", nil)
                do {
                    let handler = NIOSSLServerHandler(context: try NIOSSLContext(configuration: tls))
                    try context.pipeline.syncOperations.addHandler(handler, position: .before(self))
                } catch {
                    context.close(promise: nil)
                }
            case .close:
                context.close(promise: nil)
            case .abort:
                let socket = context.channel as? any SocketOptionProvider
                socket?.setSoLinger(linger(l_onoff: 1, l_linger: 0)).whenComplete { _ in
                    bound.value.close(promise: nil)
                }
            }
        }

        func channelInactive(context: ChannelHandlerContext) {
            self.seen.ended.add(1, ordering: .relaxed)
            context.fireChannelInactive()
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
    }
}

/// A self-signed certificate for web.internal and 127.0.0.1, valid from 2020 to 2100. Its key is used only for these tests.
enum TestCertificate {
    private static let certificate = """
        MIIBcTCCARagAwIBAgIBATAKBggqhkjOPQQDAjAXMRUwEwYDVQQDDAx3ZWIuaW50ZXJuYWwwIBcNMjAwMTAxMDAwMDAwWhgPMjEwMDAxMDEwMD
        AwMDBaMBcxFTATBgNVBAMMDHdlYi5pbnRlcm5hbDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABLtTCs8bebpz4FRRHlIdpPT79GJwskILYsyr
        pvDOWPOfce8T8NOe0ipRdU6khzpM9sndpEG8sawK/fPZlv7vlw+jUTBPMB0GA1UdEQQWMBSCDHdlYi5pbnRlcm5hbIcEfwAAATAPBgNVHRMBAf
        8EBTADAQH/MB0GA1UdDgQWBBTYKBWEQmHEKeWdQo4Y01rNpghW6DAKBggqhkjOPQQDAgNJADBGAiEA0AMiitetFuBMuGftiSN5exsHHxP+8qcr
        Vy5eaWweRp8CIQC0A9kYMJjB03kIa0vUFo2VTxLk9jlXv4FZtDrCen+WNQ==
        """
    private static let key = """
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgCXZOKRIvtuyd7LYV636K7mBXu541sJgjswnOX3n8/EKhRANCAAS7UwrPG3m6c+
        BUUR5SHaT0+/RicLJCC2LMq6bwzljzn3HvE/DTntIqUXVOpIc6TPbJ3aRBvLGsCv3z2Zb+75cP
        """

    private static func bytes(_ text: String) -> [UInt8] {
        [UInt8](Data(base64Encoded: text, options: .ignoreUnknownCharacters) ?? Data())
    }

    static func server() throws -> TLSConfiguration {
        TLSConfiguration.makeServerConfiguration(
            certificateChain: [.certificate(try NIOSSLCertificate(bytes: self.bytes(self.certificate), format: .der))],
            privateKey: .privateKey(try NIOSSLPrivateKey(bytes: self.bytes(self.key), format: .der)))
    }

    /// Returns the settings of a client that trusts only this certificate.
    static func client() throws -> TLSConfiguration {
        var settings = TLSConfiguration.makeClientConfiguration()
        settings.trustRoots = .certificates([try NIOSSLCertificate(bytes: self.bytes(self.certificate), format: .der)])
        return settings
    }
}
