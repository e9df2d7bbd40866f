import NIOCore
import NIOHPACK
import NIOHTTP2
import Threads

/// The server's end of one call. A single task answers it. The task is cancelled when the client disconnects or the
/// time limit is reached.
final class ServerStream: MessageStream, @unchecked Sendable {
    private let connection: ServerConnection
    private var task: Task<Void, Never>?
    private var deadline: Scheduled<Void>?
    private var reservation: Quota.Reservation?
    private var hasHead = false
    /// The HTTP status of the response.
    private var status = 200

    init(_ connection: ServerConnection) {
        self.connection = connection
        super.init(eventLoop: connection.eventLoop, limit: connection.settings.requestMax)
        connection.streamOpened()
    }

    override func received(_ headers: HPACKHeaders) {
        // In gRPC, headers after the messages have no content. They only mark the end.
        if self.hasAll { self.finish(.success(())) }
        if self.task != nil || self.hasSentAll { return }
        do throws(RequestHead.Refusal) {
            let head = try RequestHead(headers)
            guard let handler = self.connection.methods[head.method] else {
                return self.fail(.status(.unimplemented, "there is no method \(head.method)"))
            }
            self.deadline = head.timeout.map { timeout in
                self.eventLoop.scheduleTask(in: timeout) {
                    self.fail(.status(.deadlineExceeded, "the deadline of the call has passed"))
                }
            }
            let call = ServerCall(stream: self, head: head, client: self.connection.client)
            self.task = Task {
                do throws(GRPCError) {
                    try await handler(call)
                    self.run { self.respond(nil) }
                } catch {
                    self.run { self.respond(error) }
                }
            }
        } catch {
            self.status = error.status
            self.fail(error.error)
        }
    }

    /// One window of HTTP/2 is free. A call that has got a response is known to its handler, so strangers don't use up its share.
    override func reserve(_ size: Int) -> Bool {
        self.reservation = nil
        if size <= 64 << 10 { return true }
        let owner = Owner(address: self.connection.client + (self.hasHead ? " answered call" : " new call"))
        self.reservation = self.connection.settings.requestBytes.reserve(size, for: owner)
        return self.reservation != nil
    }

    override func receivedAll() { self.finish(.success(())) }

    override func writeHead(_ context: ChannelHandlerContext) {
        if self.hasHead { return }
        self.hasHead = true
        let headers = HPACKHeaders([(":status", "200"), ("content-type", "application/grpc")])
        context.write(self.wrapOutboundOut(.headers(.init(headers: headers))), promise: nil)
    }

    override func fail(_ error: GRPCError) {
        self.abort(error)
        self.respond(error)
        self.task?.cancel()
    }

    /// Sends the status of the call, after messages or without any. Only the first call has an effect.
    private func respond(_ error: GRPCError?) {
        self.deadline?.cancel()
        guard !self.hasSentAll, let context = self.context, context.channel.isActive else { return }
        self.hasSentAll = true
        // If the client does not accept the earlier messages, it would not accept the status either. Close the stream.
        if self.writes > 0 { return context.close(promise: nil) }
        var headers = HPACKHeaders()
        if !self.hasHead { headers = [":status": "\(self.status)", "content-type": "application/grpc"] }
        CallStatus.add(error, to: &headers)
        let written = self.eventLoop.makePromise(of: Void.self)
        written.futureResult.whenComplete { _ in
            // Tell a client that is still sending that nobody reads its data (RFC 9113 §8.1).
            if self.hasAll { return }
            self.context?.writeAndFlush(self.wrapOutboundOut(.rstStream(.noError)), promise: nil)
        }
        context.writeAndFlush(
            self.wrapOutboundOut(.headers(.init(headers: headers, endStream: true))), promise: written)
    }

    override func closed() {
        self.deadline?.cancel()
        self.abort(.status(.cancelled, "the client has closed the connection"))
        self.task?.cancel()
        self.connection.streamClosed()
    }
}

/// A call that the server must answer. Messages can be exchanged until the handler returns or throws.
public struct ServerCall: Sendable {
    let stream: ServerStream
    let head: RequestHead
    /// The client's address as text. Empty for a Unix socket.
    public let client: String

    /// `/package.Service/Method`.
    public var method: String { self.head.method }

    /// The event loop of this call. A timer on it needs no task.
    public var eventLoop: any EventLoop { self.stream.eventLoop }

    /// The metadata with this name, which must be in lower case. The first value if there are several.
    public func metadata(_ name: String) -> String? { self.head.headers.first(name: name) }

    /// The client's next message; nil when the client has sent everything. Throws when the client has disconnected.
    /// Only one call of `next` may wait at a time.
    public func next() async throws(GRPCError) -> [UInt8]? { try await self.stream.next() }

    /// Like `next()`, for callers that also wait for other events. `receiver` is called exactly once, on the event
    /// loop, and must not block.
    public func next(_ receiver: @escaping @Sendable (Result<[UInt8]?, GRPCError>) -> Void) {
        self.stream.next(receiver)
    }

    /// Returns when the message has been sent. This waits as long as the client accepts no more data.
    public func send(_ message: [UInt8]) async throws(GRPCError) { try await self.stream.send(message) }
}
