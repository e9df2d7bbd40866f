import ClusterAPI
import NIOCore
import NIOHTTP1

extension HTTPAPI {
    /// Processes one request like a connection does, for code without a socket. A quick request is answered on the
    /// event loop, any other in a task. Streamed bodies are not supported.
    /// - Parameters:
    ///   - client: the client's address, which uses plain HTTP; "" for a Unix socket.
    ///   - reply: called once with the bytes of the answer.
    /// - Returns: the task, if there is one. Cancelling it has the same effect as a client that disconnects.
    public func exchange(
        _ head: HTTPRequestHead, body: ByteBuffer, from client: String = "", on loop: any EventLoop,
        reply: @escaping @Sendable (ByteBuffer) -> Void
    ) -> Task<Void, Never>? {
        let write: @Sendable (APIResponse) -> Void = { response in
            var bytes = response.encodedHead(
                contentLength: response.body.readableBytes, closes: response.closes,
                policy: self.defaultPolicy, common: self.settings.responseHeaders)
            bytes.writeImmutableBuffer(response.body)
            reply(bytes)
        }
        if case .collect(let limit) = self.bodyRule(for: head), body.readableBytes > limit {
            write(self.refuseTooLarge(head, size: body.readableBytes))
            return nil
        }
        let client = self.clientInfo(of: client, at: nil, isEncrypted: false)
        if self.respondOnLoop(to: head, body: body, from: client, loop, write) { return nil }
        return Task(executorPreference: self.surroundings.executor) {
            write(await self.respond(to: head, body: body, stream: nil, connection: nil, from: client))
        }
    }
}
