import APIFixtures
import AccessPolicy
import Audit
import ClusterAPI
import Glibc
import HTTPAPI
import NIOCore
import NIOPosix
import Protocol
import Synchronization
import Testing
import Units

/// One of two APIs with the same state and the default policy `deny`. One takes the fast paths, and the other never does.
struct TwinFixture {
    let fixture: APIFixture
    let counts = FastPathCounts()
    /// Counts the requests of a client agent that its server has answered on the event loop.
    let forwardedOnLoop = Counter()
    private let pipeline: HTTPPipeline

    final class Counter: Sendable {
        let value = Atomic(0)
    }

    static let management = id(1)
    static let recovery = id(9)
    static let session = id(8)
    /// By secret.
    static let rules = [
        (id(2), #"key_prefix "" { policy = "write" } key "secret" { policy = "deny" }"#),
        (
            id(3),
            #"key_prefix "a" { policy = "read" } node_prefix "" { policy = "read" } service "web" { policy = "read" }"#
        ),
        (id(4), #"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#),
    ]

    static func id(_ digit: Int, _ kind: String = "0") -> String { "\(kind)0000000-0000-4000-8000-00000000010\(digit)" }

    init(isFast: Bool, audit: AuditTrail? = nil, _ change: (inout HTTPAPISettings) -> Void = { _ in }) async {
        var settings = HTTPAPISettings()
        (settings.defaultPolicy, settings.takesFastPaths, settings.fastPathCounts) = ("deny", isFast, self.counts)
        if !isFast { settings.answerCacheSize = ByteCount(0) }
        change(&settings)
        var access = AccessSettings()
        (access.isEnabled, access.defaultPolicy, access.tokenTTL) = (true, .deny, .seconds(3600))
        var tokens = AccessTokens()
        tokens.recovery = Secret(Self.recovery)
        self.fixture = APIFixture(
            settings: settings, access: access, slots: AccessTokenSlots(tokens), audit: audit,
            forward: { [counter = self.forwardedOnLoop] in await Self.forward($0, to: $1, counter) })
        self.pipeline = HTTPPipeline(api: self.fixture.api, tls: nil)
        await self.fill()
    }

    /// Like a server's listener for other nodes.
    private static func forward(
        _ request: PeerHTTPRequest, to server: HTTPAPI, _ counter: Counter
    ) async -> PeerHTTPResponse {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let quick: PeerHTTPResponse? = await withCheckedContinuation { continuation in
            loop.execute {
                let isTaken = server.respondOnLoop(to: request, origin: "s1", loop) {
                    continuation.resume(returning: $0)
                }
                if !isTaken { continuation.resume(returning: nil) }
            }
        }
        guard let quick else { return await server.respond(to: request, origin: "s1") }
        counter.value.add(1, ordering: .relaxed)
        return quick
    }

    private func fill() async {
        #expect(
            await self.fixture.put("/v1/acl/bootstrap", #"{"BootstrapSecret":"\#(Self.management)"}"#).status == 200)
        // The accessor of the first token is random, and the answers of both APIs must be the same.
        await self.put(
            "acl/token",
            #"{"AccessorID":"\#(Self.id(5, "a"))","SecretID":"\#(Self.id(5))","Policies":[{"Name":"global-management"}]}"#
        )
        for (number, (secret, rules)) in Self.rules.enumerated() {
            await self.put("acl/policy", #"{"Name":"p\#(number)","Rules":"\#(rules.replacing("\"", with: "\\\""))"}"#)
            await self.put(
                "acl/token",
                #"{"AccessorID":"\#(Self.id(number, "a"))","SecretID":"\#(secret)","Policies":[{"Name":"p\#(number)"}]}"#
            )
        }
        await self.register("web", on: 1, port: 80, status: "passing")
        await self.register("db", on: 2, port: 81, status: "passing")
        var command = LogCommand()
        (command.sessionCreate.id, command.sessionCreate.node) = (Self.session, "n1")
        self.fixture.cluster.apply(command)
        for key in ["a", "a/b", "secret"] { await self.put("kv/\(key)", "first") }
    }

    /// May do everything.
    static let everything = id(5)

    func put(_ target: String, _ body: String) async {
        let reply = await self.fixture.ask("PUT", "/v1/" + target, body, headers: [("X-Consul-Token", Self.management)])
        #expect(reply.status == 200, "\(target): \(reply.short)")
    }

    func register(_ service: String, on node: Int, port: Int, status: String) async {
        await self.put(
            "catalog/register",
            #"{"Node":"n\#(node)","Address":"10.0.0.\#(node)","Service":{"Service":"\#(service)","Port":\#(port),"#
                + #""Tags":["v\#(port % 2)"]},"Check":{"Name":"\#(service)","ServiceID":"\#(service)","Status":"\#(status)"}}"#
        )
    }

    /// Gives a new connection these pieces, each as one read of its socket.
    /// - Parameter ends: true if the client closes its side then. Otherwise the last request must close the connection.
    /// - Returns: all answers, without what depends on the time.
    func converse(_ pieces: [ArraySlice<UInt8>], ends: Bool = false) async throws -> String {
        var sockets: [CInt] = [0, 0]
        try #require(socketpair(AF_UNIX, CInt(SOCK_STREAM.rawValue), 0, &sockets) == 0)
        defer { close(sockets[1]) }
        let (tap, pipeline) = (Tap(), self.pipeline)
        let channel = try await NIOPipeBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(tap)
                    _ = try pipeline.open(channel)
                }
            }
            .takingOwnershipOfDescriptor(inputOutput: sockets[0]).get()
        for piece in pieces where !piece.isEmpty { channel.pipeline.fireChannelRead(ByteBuffer(bytes: piece)) }
        if ends { channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed) }
        try await channel.closeFuture.get()
        return tap.written.withLock { String(decoding: $0, as: UTF8.self) }
    }

    /// Takes the place of the socket for everything that a connection writes.
    private final class Tap: ChannelOutboundHandler, Sendable {
        typealias OutboundIn = ByteBuffer
        let written = Mutex<[UInt8]>([])

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            defer { promise?.succeed() }
            var bytes = Array(buffer: self.unwrapOutboundIn(data))
            // It is sent only if no earlier answer is pending.
            if bytes.starts(with: "HTTP/1.1 100 ".utf8) { return }
            // `Date: Sat, 26 Dec 2026 07:00:00 GMT`
            let date = bytes.withUnsafeBytes { all in
                all.baseAddress.flatMap { start in
                    let text = start.assumingMemoryBound(to: CChar.self)
                    return (0..<max(0, all.count - 37)).first { strncmp(text + $0, "\r\nDate: ", 8) == 0 }
                }
            }
            if let date { bytes.removeSubrange(date..<date + 37) }
            self.written.withLock { $0 += bytes }
        }

        func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
            context.close(mode: .all, promise: promise)
        }
    }
}
