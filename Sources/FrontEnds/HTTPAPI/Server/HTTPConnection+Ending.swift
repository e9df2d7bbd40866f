import NIOCore
import NIOHTTP1

extension HTTPConnection {
    func handlerAdded(context: ChannelHandlerContext) {
        self.sweep.add(self, context)
        if context.channel.isActive { self.refuseIfTooMany(context) }
        if !self.api.settings.takesFastPaths { return }
        self.heads.takePlain = { self.receive($0, context: context) }
    }

    func channelActive(context: ChannelHandlerContext) {
        context.fireChannelActive()
        self.refuseIfTooMany(context)
    }

    private func refuseIfTooMany(_ context: ChannelHandlerContext) {
        if self.refusal == nil { return }
        self.state = .discarding
        // The handlers in front of this one may still be busy with the event that has opened the connection.
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        context.eventLoop.execute { bound.value.0.refuse(bound.value.1) }
    }

    private func refuse(_ context: ChannelHandlerContext) {
        self.isDraining = true
        guard let refusal, !self.isClosing else { return }
        context.writeAndFlush(self.wrapOutboundOut(ByteBuffer(string: refusal.response)), promise: nil)
        self.lingerThenClose(context: context)
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.forget() }

    func channelInactive(context: ChannelHandlerContext) {
        self.forget()
        self.signal.end(.closed)
        context.fireChannelInactive()
    }

    private func forget() {
        self.sweep.remove(self)
        self.heads.takePlain = nil
        self.parting?.cancel()
        self.reading.take()?.cancel()
        (self.state, self.collected) = (.discarding, nil)
        self.isAnswering = false
        self.waiting.removeAll()
        self.endInput()
    }

    /// Tells a request that waits for more of its body that nothing will follow.
    private func endInput() {
        self.inputHasEnded = true
        self.givePiece()
    }

    /// The first request has been answered completely.
    func answered(_ status: Int, closes: Bool, context: ChannelHandlerContext) {
        guard self.isAnswering else { return }
        if let note = self.note {
            self.note = nil
            note.log(status, to: self.api.logger)
        }
        self.unanswered -= 1
        if self.unanswered == 0 { self.idleMark?.noteIdle(since: self.lastActivity) }
        (self.current, self.reading) = (nil, nil)
        if closes || (self.isDraining && self.unanswered == 0) { self.lingerThenClose(context: context) }
        // This must come last. Otherwise the flush above could trigger answers to further requests before the
        // connection closes.
        self.isAnswering = false
        self.passWaiting(context)
    }

    func endTask() {
        self.tasks -= 1
        if self.tasks == 0 { self.whenWorkEnds?.succeed() }
    }

    /// Fulfilled when no request is being processed any more. Call this once, for a closed connection.
    func workEnds(on loop: any EventLoop) -> EventLoopFuture<Void> {
        if self.tasks == 0 { return loop.makeSucceededVoidFuture() }
        let promise = loop.makePromise(of: Void.self)
        self.whenWorkEnds = promise
        return promise.futureResult
    }

    /// If the connection closed immediately with unread input, the client would get a reset before it has read the
    /// answer. Therefore the wait begins only when the answer has left this process.
    private func lingerThenClose(context: ChannelHandlerContext) {
        self.state = .discarding
        self.isClosing = true
        self.waiting.removeAll()
        let channel = context.channel
        let hasEnded = self.signal.ending == .closed
        let linger = hasEnded ? .zero : self.limits.linger
        let sent = context.eventLoop.makePromise(of: Void.self)
        sent.futureResult.whenComplete { _ in
            channel.eventLoop.scheduleTask(in: linger) { channel.close(promise: nil) }
        }
        if hasEnded {
            // If the client has already closed its side, closing our side closes the whole connection, and unsent data
            // would be lost.
            context.writeAndFlush(self.wrapOutboundOut(ByteBuffer()), promise: sent)
        } else {
            context.close(mode: .output, promise: sent)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .inputClosed? = event as? ChannelEvent {
            self.signal.end(.closed)
            self.endInput()
            self.cancelReadSoon(context)
            self.close(context)
        } else if event is ChannelShouldQuiesceEvent {
            // From now on, answers say that the connection will close.
            self.signal.end(.draining)
            self.closeWhenIdle(after: self.limits.parting, context: context)
            return
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// A client that has gone looks like one that has only closed its own side, and still reads. That one gets a little time.
    func cancelReadSoon(_ context: ChannelHandlerContext) {
        guard let task = self.reading else { return }
        context.eventLoop.assumeIsolated().scheduleTask(in: self.limits.halfClosed) { [weak self] in
            if self?.reading == task { task.cancel() }
        }
    }

    /// Closes the connection as soon as no request is active.
    private func close(_ context: ChannelHandlerContext) {
        self.isDraining = true
        if self.unanswered == 0, !self.isClosing { self.lingerThenClose(context: context) }
    }

    private func closeWhenIdle(after time: TimeAmount, context: ChannelHandlerContext) {
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        self.parting = context.eventLoop.scheduleTask(in: time) { bound.value.0.close(bound.value.1) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Input after an invalid request is invalid too, and the connection is already closing.
        if case .discarding = self.state, case .dataReceivedInErrorState? = error as? ByteToMessageDecoderError {
            return
        }
        guard error is HTTPParserError else {
            self.signal.end(.closed)
            context.close(promise: nil)
            return
        }
        // A request whose streamed body breaks off gets the answer of its route.
        let hasAnswer =
            switch self.state {
            case .idle, .collecting: false
            case .streaming: self.unanswered > 0
            case .discarding: true
            }
        self.state = .discarding
        self.endInput()
        self.isDraining = true
        // Valid requests before the invalid one are answered first.
        if !hasAnswer, !self.isClosing { self.accept(.unreadable, context: context) }
    }

    // MARK: idleness

    /// Closes a connection on which no request is active and nothing arrives, or whose request is never completed.
    func closeWhenOverdue(_ context: ChannelHandlerContext) {
        self.noteWhatWasTaken(context: context)
        if self.isOverdue(isWritable: context.channel.isWritable) { context.close(promise: nil) }
    }

    /// A client that reads a large answer slowly counts as active, however long that takes.
    private func noteWhatWasTaken(context: ChannelHandlerContext) {
        let untaken =
            self.exchange?.untaken ?? (try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
        if untaken < self.untaken { self.lastActivity = .now() }
        self.untaken = untaken
    }

    private func isOverdue(isWritable: Bool) -> Bool {
        let passed = NIODeadline.now() - self.lastActivity
        // The answer uses memory while the client does not read it.
        if (!isWritable || self.isClosing || self.isSendingPieces) && passed > self.limits.writing { return true }
        if self.unanswered > 0 {
            // The request waits for the rest of its body.
            guard case .streaming = self.state, self.unanswered == 1, self.awaitsInput else { return false }
            return passed > self.limits.reading
        }
        switch self.state {
        case .idle: return passed > self.limits.idle
        case .collecting, .streaming, .discarding: return passed > self.limits.reading
        }
    }
}
