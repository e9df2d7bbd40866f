import AccessPolicy
import ClusterAPI
import PersistentMap
import Registry

/// A key that orders tokens by a number, such as their end.
struct TokenPlace: Comparable, Sendable {
    var number: UInt64
    var name: String = ""

    static func < (left: TokenPlace, right: TokenPlace) -> Bool {
        left.number != right.number ? left.number < right.number : left.name < right.name
    }
}

/// When tokens end, and which auth methods made them. Each look at the state costs as much as has changed since the last.
struct TokenLives: Sendable {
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

    /// The tokens that have an end, in its order.
    private(set) var byEnd: PersistentMap<TokenPlace, Life> = PersistentMap()
    /// The numbers of tokens, by the create index of their method. No number is 0.
    private(set) var all: [UInt64: Int] = [:]
    /// Like `all`, for the tokens that have not ended at `time`.
    private(set) var living: [UInt64: Int] = [:]
    /// Nanoseconds since 1970.
    private(set) var time: UInt64 = 0
    private var changes: DocumentChanges = .init(kind: AccessToken.kind)

    /// - Parameter now: in nanoseconds since 1970. It may be earlier than the last time.
    mutating func update(from registry: Registry, at now: UInt64) {
        let (low, high, step): (UInt64, UInt64, Int) = now < self.time ? (now, self.time, 1) : (self.time, now, -1)
        var living: [UInt64: Int] = self.living
        self.byEnd.forEach(from: TokenPlace(number: low &+ 1)) { place, life in
            if place.number > high { return false }
            Self.add(step, for: life, to: &living)
            return true
        }
        (self.living, self.time) = (living, now)
        let (old, new): ([Document], [Document]) = self.changes.take(from: registry)
        for document in old { self.note(document, isThere: false) }
        for document in new { self.note(document, isThere: true) }
    }

    private mutating func note(_ document: Document, isThere: Bool) {
        let life: Life = .init(document)
        Self.add(isThere ? 1 : -1, for: life, to: &self.all)
        if life.end ?? .max > self.time { Self.add(isThere ? 1 : -1, for: life, to: &self.living) }
        guard let place = life.end.map({ TokenPlace(number: $0, name: document.name) }) else { return }
        if isThere { self.byEnd.set(place, life) } else { self.byEnd.remove(place) }
    }

    private static func add(_ step: Int, for life: Life, to counts: inout [UInt64: Int]) {
        guard let method = life.method else { return }
        let count: Int = counts[method, default: 0] + step
        counts[method] = count == 0 ? nil : count
    }
}

/// How many living tokens each auth method has. Logins use a count that is up to 2 s old, and add their own tokens to it.
public struct LoginCounts: Sendable {
    private var lives: TokenLives = .init()
    /// The numbers of tokens that the last count does not contain, by the create index of the method.
    private var added: [UInt64: Int] = [:]

    public init() {}

    /// The numbers of tokens, by the create index of the method.
    /// - Parameter now: in nanoseconds since 1970.
    public mutating func count(in registry: Registry, at now: UInt64) -> [UInt64: Int] {
        self.lives.update(from: registry, at: now)
        self.added = [:]
        return self.lives.living
    }

    /// True if the method already has `most` tokens.
    public mutating func isFull(_ method: UInt64, most: Int, in registry: Registry, at now: UInt64) -> Bool {
        let isFresh: Bool = now >= self.lives.time && now - self.lives.time < 2_000_000_000
        if !isFresh { _ = self.count(in: registry, at: now) }
        return self.lives.living[method, default: 0] + self.added[method, default: 0] >= most
    }

    /// Notes a token that the last count does not contain.
    public mutating func add(to method: UInt64) { self.added[method, default: 0] += 1 }

    /// The methods that have four fifths of their `MaxTokens` or more, in order of their names.
    public mutating func crowded(in registry: Registry, at now: UInt64) -> [CrowdedMethod] {
        let counts: [UInt64: Int] = self.count(in: registry, at: now)
        return registry.authMethods().value
            .map { CrowdedMethod(name: $0.name, tokens: counts[$0.createIndex] ?? 0, limit: $0.tokenLimit) }
            .filter { $0.tokens * 5 >= $0.limit * 4 }
    }
}

/// An auth method that will soon refuse logins, or does so already.
public struct CrowdedMethod: Sendable, Equatable {
    public let name: String
    public let tokens: Int
    /// Its `MaxTokens`.
    public let limit: Int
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
