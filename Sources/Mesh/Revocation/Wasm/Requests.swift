// Tells whether a request is among those that its caller has lost. Envoy shows the headers only while a request begins, so each stream keeps
// the beginning of its method and path.

/// The method and the path without a gap and in lower case, as `PermissionScope.beginnings` has them: `get/orders/7`.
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
        guard path.first == slash, Self.isPlain(path) else { return }
        for byte in path { self.append(byte) }
        self.isWhole = self.count < self.bytes.count
    }

    private mutating func append(_ byte: UInt8) {
        guard self.count < self.bytes.count else { return }
        self.bytes[self.count] = (0x41...0x5A).contains(byte) ? byte | 0x20 : byte
        self.count += 1
    }

    /// False if a service may read it as another path: with `%`, `;`, a backslash, `//` or `/.`.
    private static func isPlain(_ path: Slice<Text>) -> Bool {
        zip(path, path.dropFirst()).allSatisfy { before, byte in
            byte != 0x25 && byte != 0x3B && byte != 0x5C && (before != slash || byte != slash && byte != 0x2E)
        }
    }

    /// - Parameter beginning: one without a method fits all methods.
    func mayBegin(with beginning: Slice<Text>) -> Bool {
        var place: Int = beginning.first == slash ? self.methodCount : 0
        for byte in beginning {
            guard place < self.count else { return !self.isWhole }
            if self.bytes[place] != byte { return false }
            place += 1
        }
        return true
    }
}

extension Slice<Text> {
    /// Each loss in a line of a table follows a tab. It has a mark of its own, and then the beginning of the lost requests.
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
