import AccessPolicy
import Registry

/// When tokens end, and which auth methods made them. Between two looks at the state, only changed tokens are read again.
public struct TokenLives: Sendable {
    struct Life {
        var modifyIndex: UInt64
        /// The token's end in nanoseconds since 1970; nil for no end.
        var end: UInt64?
        /// The create index of the auth method; nil for a token that was not made by a login.
        var method: UInt64?

        /// Reads the fields without decoding the whole body, which takes 50 times as long.
        init(_ document: Document) {
            self.modifyIndex = document.modifyIndex
            self.end = number(after: AccessToken.expirationField, in: document.body)
            self.method = number(after: AccessToken.methodField, in: document.body)
        }
    }

    /// The lives of the tokens, by accessor. Tokens that can't end by themselves are missing.
    private(set) var lives: [String: Life] = [:]
    private var changes: DocumentChanges = DocumentChanges(kind: AccessToken.kind)
    private(set) var methods: Set<UInt64> = []

    public init() {}

    mutating func update(from registry: Registry) {
        self.methods = Set(registry.documents(AuthMethod.kind).value.map(\.createIndex))
        let (old, new): ([Document], [Document]) = self.changes.take(from: registry)
        for document in old { self.lives[document.name] = nil }
        for document in new {
            let life = Life(document)
            if life.end != nil || life.method != nil { self.lives[document.name] = life }
        }
    }
}

/// How many living tokens each auth method has. Counting visits each token that can end, so logins use a count that is
/// some seconds old, and add their own tokens to it.
public struct LoginCounts {
    private var lives = TokenLives()
    /// The numbers of tokens, by the create index of the method.
    private var counts: [UInt64: Int] = [:]
    /// Nanoseconds since 1970.
    private var countedAt: UInt64 = 0

    public init() {}

    /// - Parameter now: in nanoseconds since 1970.
    public mutating func count(in registry: Registry, at now: UInt64) -> [UInt64: Int] {
        self.lives.update(from: registry)
        self.counts = [:]
        for life in self.lives.lives.values {
            guard let method = life.method, life.end.map({ $0 > now }) ?? true else { continue }
            self.counts[method, default: 0] += 1
        }
        self.countedAt = now
        return self.counts
    }

    /// True if the method already has `most` tokens.
    public mutating func isFull(_ method: UInt64, most: Int, in registry: Registry, at now: UInt64) -> Bool {
        let isFresh = now >= self.countedAt && now - self.countedAt < 2_000_000_000
        if !isFresh { _ = self.count(in: registry, at: now) }
        return (self.counts[method] ?? 0) >= most
    }

    /// Notes a token that the last count does not contain.
    public mutating func add(to method: UInt64) { self.counts[method, default: 0] += 1 }
}

/// The value of a field with a whole number; nil if there is none. In JSON text, a quotation mark has a backslash before it,
/// so the field's name can't be a part of somebody's text.
private func number(after field: String, in body: [UInt8]) -> UInt64? {
    let mark = Array("\"\(field)\":".utf8)
    guard body.count > mark.count else { return nil }
    return body.withUnsafeBufferPointer { body in
        for start in 0..<(body.count - mark.count)
        where body[start] == mark[0] && body[start + 1] == mark[1]
            && body[start..<(start + mark.count)].elementsEqual(mark)
        {
            let digits = body[(start + mark.count)...].prefix { (0x30...0x39).contains($0) }
            return UInt64(String(decoding: digits, as: UTF8.self))
        }
        return nil
    }
}
