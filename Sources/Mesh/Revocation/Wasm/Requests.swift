// Tells whether a request is among those that its caller has lost. Envoy shows the headers only while a request begins, so each stream keeps
// the beginning of its method and path.

/// The method and the path without a gap: `GET/orders/7`. It ends where services begin to read the path in different ways.
struct RequestHead {
    private var bytes: InlineArray<80, UInt8> = .init(repeating: 0)
    private var count: Int = 0
    private var methodCount: Int = 0
    /// False if the rest is not known. Then any bytes may follow.
    private var isWhole: Bool = false

    init() {}

    init(method: Text, path: Slice<Text>) {
        for byte in method { self.append(byte) }
        self.methodCount = self.count
        guard path.first == slash, !Self.mayGoUp(path) else { return }
        var before: UInt8 = 0
        for byte in path {
            if text("%;\\").contains(byte) || before == slash && text("/.").contains(byte) { return }
            self.append(byte)
            before = byte
        }
        self.isWhole = self.count < self.bytes.count
    }

    private mutating func append(_ byte: UInt8) {
        guard self.count < self.bytes.count else { return }
        self.bytes[self.count] = byte
        self.count += 1
    }

    /// Two dots may undo the beginning. They may be escaped, also twice.
    private static func mayGoUp(_ path: Slice<Text>) -> Bool {
        path.indices.contains { place in
            let rest: Slice<Text> = path[place...]
            return rest.starts(with: text("..")) || rest.starts(with: text("%2e")) || rest.starts(with: text("%2E"))
                || rest.starts(with: text("%25"))
        }
    }

    /// - Parameter loss: one of `PermissionScope.beginnings`, and then some `certainBeginnings` that are kept, each after a space.
    func mayBe(among loss: Slice<Text>) -> Bool {
        var word: Slice<Text> = loss.prefix { $0 != space }
        guard self.begins(with: word, isCertain: false) else { return false }
        while word.endIndex < loss.endIndex {
            word = loss[(word.endIndex + 1)...].prefix { $0 != space }
            if self.begins(with: word, isCertain: true) { return false }
        }
        return true
    }

    /// A beginning without a method fits all methods. A question mark stands for the end of the path.
    /// - Parameter isCertain: false if it suffices that a service may read it so, in either case.
    private func begins(with beginning: Slice<Text>, isCertain: Bool) -> Bool {
        var place: Int = beginning.first == slash ? self.methodCount : 0
        for byte in beginning {
            guard place < self.count else { return isCertain ? self.isWhole && byte == questionMark : !self.isWhole }
            let own: UInt8 = self.bytes[place]
            if byte != (!isCertain && own >= 0x41 && own <= 0x5A ? own | 0x20 : own) { return false }
            place += 1
        }
        return true
    }
}

extension Slice<Text> {
    /// Each loss in a line of a table follows a tab. It has a mark of its own, and then says which requests are lost.
    func hasLoss(where test: (Slice<Text>) -> Bool) -> Bool {
        var rest: Slice<Text> = self.drop { $0 != tab }
        while !rest.isEmpty {
            let loss: Slice<Text> = rest.dropFirst().prefix { $0 != tab }
            if test(loss) { return true }
            rest = rest[loss.endIndex...]
        }
        return false
    }
}

/// - Returns: 0 to continue.
@_expose(wasm, "proxy_on_request_headers") @_cdecl("noteRequest")
func noteRequest(_ id: ContextID, _ count: Int, _ isEnd: Int32) -> Int32 {
    guard let place = place(of: id) else { return 0 }
    freeAll()
    let target: Text = header(":path", in: 0)
    streams[place].request = RequestHead(method: header(":method", in: 0), path: target.prefix { $0 != questionMark })
    return 0
}
