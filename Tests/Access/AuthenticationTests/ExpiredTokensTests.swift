import AccessPolicy
import Authentication
import ClusterAPI
import Protocol
import Registry
import Testing
import Units

@Suite struct ExpiredTokensTests {
    private var registry = Registry()

    private mutating func apply(_ command: LogCommand) throws {
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command = command
        _ = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1))
    }

    private mutating func store(
        _ id: String, until end: UInt64?, description: String = "", method: UInt64? = nil
    ) throws {
        var token = AccessToken()
        token.id = id
        token.secretHash = "hash of \(id)"
        token.expirationTime = end
        token.description = description
        (token.method, token.methodIndex) = (method == nil ? "" : "ci", method)
        try self.store(token)
    }

    private mutating func store(_ record: some AccessRecord) throws {
        try self.apply(DocumentStore.putting(record.document))
    }

    /// Stores an auth method and returns its create index.
    private mutating func method(_ name: String) throws -> UInt64 {
        var method = AuthMethod()
        (method.id, method.name) = (name, name)
        try self.store(method)
        return try #require(self.registry.authMethod(name).value).createIndex
    }

    private mutating func remove(_ tokens: inout ExpiredTokens, at now: UInt64) throws {
        let removal = tokens.removal(from: self.registry, at: now, most: 2)
        try self.apply(#require(removal))
    }

    private var names: [String] { self.registry.documents(AccessToken.kind).value.map(\.name) }

    @Test("The tokens whose time is over are removed, a few at a time")
    mutating func removal() throws {
        try self.store("a", until: 10)
        try self.store("b", until: nil, description: #""expirationTime""#)
        for id in ["c", "d", "e"] { try self.store(id, until: 20) }
        var tokens = ExpiredTokens()
        #expect(tokens.removal(from: self.registry, at: 9) == nil)
        try self.remove(&tokens, at: 10)
        #expect(self.names == ["b", "c", "d", "e"])
        #expect(tokens.removal(from: self.registry, at: 19) == nil)
        try self.remove(&tokens, at: 20)
        #expect(self.names.count == 2)
        try self.remove(&tokens, at: 20)
        #expect(self.names == ["b"] && tokens.removal(from: self.registry, at: 1000) == nil)
    }

    @Test("A token that was replaced in the meantime stays")
    mutating func replacedToken() throws {
        try self.store("a", until: 10)
        var tokens = ExpiredTokens()
        let removal = tokens.removal(from: self.registry, at: 10)
        try self.store("a", until: 100)
        try self.apply(#require(removal))
        #expect(self.names == ["a"])
    }

    @Test("What a deleted auth method leaves is removed a few at a time, by whichever server leads")
    mutating func deletedMethod() throws {
        let (old, other) = (try self.method("ci"), try self.method("other"))
        for id in ["a", "b", "c"] { try self.store(id, until: nil, method: old) }
        try self.store("d", until: nil, method: other)
        var rule = BindingRule()
        (rule.id, rule.method, rule.methodIndex) = ("r", "ci", old)
        try self.store(rule)
        var tokens = ExpiredTokens()
        #expect(tokens.removal(from: self.registry, at: 1) == nil)
        try self.apply(DocumentStore.deleting(AuthMethod.kind, "ci"))
        // Another method with the same name inherits nothing.
        _ = try self.method("ci")
        try self.remove(&tokens, at: 1)
        #expect(self.names.count == 2 && self.names.contains("d"))
        var next = ExpiredTokens()
        try self.remove(&next, at: 1)
        #expect(self.names == ["d"])
        try self.remove(&next, at: 1)
        #expect(self.registry.documents(BindingRule.kind).value.isEmpty)
        #expect(next.removal(from: self.registry, at: 1) == nil)
    }

    @Test("Living tokens are counted for each auth method, and thousands of logins leave nothing behind")
    mutating func manyLogins() throws {
        let method = try self.method("ci")
        var counts = LoginCounts()
        let wasFull = counts.isFull(method, most: 1, in: self.registry, at: 5)
        #expect(!wasFull)
        for number in 0..<2_500 { try self.store("t\(number)", until: 100, method: method) }
        // The count is still fresh.
        let isFull = counts.isFull(method, most: 1, in: self.registry, at: 5)
        #expect(!isFull)
        counts.add(to: method)
        let isFullThen = counts.isFull(method, most: 1, in: self.registry, at: 5)
        #expect(isFullThen)
        let (living, left) = (counts.count(in: self.registry, at: 99), counts.count(in: self.registry, at: 100))
        #expect(living == [method: 2_500])
        #expect(left == [:])
        var tokens = ExpiredTokens()
        var commands = 0
        while let removal = tokens.removal(from: self.registry, at: 100) {
            try self.apply(removal)
            commands += 1
        }
        #expect(commands == 3 && self.names.isEmpty)
    }

    @Test("The count follows changed tokens and a clock that goes back, and names a method at four fifths of its limit")
    mutating func crowded() throws {
        var method = AuthMethod()
        (method.id, method.name, method.mostTokens) = ("ci", "ci", 5)
        try self.store(method)
        let index = try #require(self.registry.authMethod("ci").value).createIndex
        var counts = LoginCounts()
        for (id, end) in [("a", 10), ("b", 20), ("c", 30)] { try self.store(id, until: UInt64(end), method: index) }
        #expect(counts.crowded(in: self.registry, at: 1).isEmpty)
        try self.store("d", until: nil, method: index)
        #expect(counts.crowded(in: self.registry, at: 9).map(\.tokens) == [4])
        #expect(counts.count(in: self.registry, at: 20) == [index: 2])
        try self.apply(DocumentStore.deleting(AccessToken.kind, "a"))
        try self.store("b", until: 40, method: index)
        #expect(counts.count(in: self.registry, at: 30) == [index: 2])
        #expect(counts.count(in: self.registry, at: 5) == [index: 3])
    }

    @Test("The count after a login does not visit the other tokens")
    mutating func costOfCounting() throws {
        let method = try self.method("ci")
        for number in 0..<10_000 { try self.store("t\(number)", until: 1_000 + UInt64(number), method: method) }
        var counts = LoginCounts()
        let first = ContinuousClock().measure { _ = counts.count(in: self.registry, at: 1) }
        var fastest = first
        for number in 0..<20 {
            try self.store("new\(number)", until: 500, method: method)
            fastest = min(fastest, ContinuousClock().measure { _ = counts.count(in: self.registry, at: 2) })
        }
        #expect(fastest * 200 < first, "\(fastest) and \(first)")
    }

    @Test("A server looks only at the watched tokens that have changed or ended, and at all after a change of policies")
    mutating func watchedTokens() throws {
        var watched = WatchedTokens()
        func due(_ touched: Set<String> = [], at now: UInt64 = 1) -> Set<String>? {
            watched.takeDue(touched, in: self.registry, at: now)
        }
        for id in ["a", "b", "c"] { try self.store(id, until: nil) }
        #expect(due() == nil)
        for (id, end) in [("a", nil), ("b", 10), ("c", nil)] as [(String, UInt64?)] {
            let rights = AccessRights([], defaultPolicy: .deny)
            watched.note("secret \(id)", Caller(.token, accessor: id, expiration: end, rights: rights))
        }
        watched.note("unknown", nil)
        #expect(due(["new"]) == ["new", "unknown"])
        try self.store("login", until: nil)
        #expect(due() == [])
        try self.apply(DocumentStore.deleting(AccessToken.kind, "a"))
        #expect(due() == ["secret a"])
        #expect(due(at: 10) == ["secret b"])
        _ = try self.method("ci")
        #expect(due() == nil)
    }
}
