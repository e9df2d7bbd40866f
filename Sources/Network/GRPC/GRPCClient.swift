import NIOCore
import NIOHTTP2
import NIOPosix
import NIOSSL
import Sockets
import Threads

/// Calls a gRPC server, with a separate connection for each call.
public struct GRPCClient: Sendable {
    public struct TLS: Sendable {
        /// The context's settings should offer `h2` by ALPN.
        public var context: NIOSSLContext
        /// The name to request and verify; nil for an IP address, which SNI does not allow (RFC 6066 §3).
        public var serverName: String?

        public init(context: NIOSSLContext, serverName: String?) {
            self.context = context
            self.serverName = serverName
        }
    }

    private let host: String
    private let port: Int
    private let authority: String
    private let tls: TLS?
    private let answerMax: Int
    private let group: any EventLoopGroup

    /// The time limit for the connection of a call that has no time limit.
    private static let connectTime = TimeAmount.seconds(20)

    /// - Parameters:
    ///   - host: a host name or an IP address.
    ///   - authority: the server's name in requests; nil for the address of the connection.
    ///   - tls: nil for plain text.
    ///   - answerMax: the largest message from the server, in bytes.
    public init(
        host: String, port: Int, authority: String? = nil, tls: TLS? = nil, answerMax: Int = 4 * 1024 * 1024,
        group: any EventLoopGroup
    ) {
        self.host = host
        self.port = port
        self.authority = authority ?? (host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)")
        self.tls = tls
        self.answerMax = answerMax
        self.group = group
    }

    /// Sends one message and returns one message. Cancelling the task ends the call at once.
    /// - Parameters:
    ///   - method: `/package.Service/Method`.
    ///   - metadata: additional headers; the names must be in lower case.
    ///   - timeout: for the whole call, including the connection. It is sent to the server, too.
    public func ask(
        _ method: String, _ message: [UInt8], metadata: [(String, String)] = [], timeout: TimeAmount? = nil
    ) async throws(GRPCError) -> [UInt8] {
        do {
            return try await self.call(method, metadata: metadata, timeout: timeout) { call in
                // If a server responds without reading the message, its status explains why.
                try? await call.stream.send(message, isLast: true)
                guard let answer = try await call.next() else {
                    throw GRPCError.status(.internalError, "the server did not respond")
                }
                // The call has succeeded only after the server has sent its status.
                guard try await call.next() == nil else {
                    throw GRPCError.status(.internalError, "the server responded twice")
                }
                return answer
            }
        } catch let error as GRPCError {
            throw error
        } catch {
            throw .status(.unknown, "\(error)")
        }
    }

    /// Exchanges messages in both directions while `body` runs. The connection is closed afterwards, or when the task
    /// is cancelled.
    public func call<Result>(
        _ method: String, metadata: [(String, String)] = [], timeout: TimeAmount? = nil,
        _ body: (ClientCall) async throws -> Result
    ) async throws -> Result {
        let timeout = timeout.map { min($0, CallTimeout.longest) }
        let headers = RequestHead.headers(
            method, authority: self.authority, scheme: self.tls == nil ? "http" : "https", timeout: timeout,
            metadata: metadata)
        let stream = ClientStream(
            headers, isSecured: self.tls != nil, eventLoop: self.group.next(), limit: self.answerMax)
        return try await withTaskCancellationHandler {
            defer { stream.cancel() }
            try await stream.open(timeout: timeout) {
                // Let the call's own timeout come first, because its error is more informative.
                self.connect(stream, timeout.map { $0 + .seconds(1) } ?? Self.connectTime)
            }
            return try await body(ClientCall(stream: stream))
        } onCancel: {
            stream.cancel()
        }
    }

    private func connect(_ stream: ClientStream, _ timeout: TimeAmount) {
        let tls = self.tls
        ClientBootstrap(group: stream.eventLoop)
            .connectTimeout(timeout)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try FileReserve.requests.demandRoom()
                    let pipeline = channel.pipeline.syncOperations
                    if let tls {
                        try pipeline.addHandler(NIOSSLClientHandler.asking(for: tls.serverName, tls.context))
                    }
                    var configuration = NIOHTTP2Handler.ConnectionConfiguration()
                    configuration.initialSettings.append(HTTP2Setting(parameter: .enablePush, value: 0))
                    let http = NIOHTTP2Handler(
                        mode: .client, eventLoop: channel.eventLoop, connectionConfiguration: configuration
                    ) { $0.close() }
                    try pipeline.addHandler(http)
                    try pipeline.addHandler(stream.attempt(channel))
                }
            }
            .connect(toHost: self.host, port: self.port)
            .whenComplete { result in
                switch result {
                // Wait for the next run of the event loop. Only then has the connection sent the HTTP/2 preface.
                case .success(let channel): stream.eventLoop.execute { stream.attach(channel) }
                case .failure(let error): stream.run { stream.fail(.unreachable(error)) }
                }
            }
    }
}

/// A call made by a client.
public struct ClientCall: Sendable {
    let stream: ClientStream

    /// The server's next message; nil when the server has ended the call successfully. Otherwise it throws the status.
    /// Only one call of `next` may wait at a time.
    public func next() async throws(GRPCError) -> [UInt8]? { try await self.stream.next() }

    /// Returns when the message has been sent. This waits as long as the server accepts no more data. If it throws,
    /// `next` returns the server's status.
    public func send(_ message: [UInt8]) async throws(GRPCError) { try await self.stream.send(message) }

    /// Tells the server that this side sends no more messages.
    public func finish() async throws(GRPCError) {
        try await self.stream.outcome { (done: @escaping MessageStream.Written) in
            self.stream.run { self.stream.write(ByteBuffer(), isLast: true, done) }
        }
    }
}
