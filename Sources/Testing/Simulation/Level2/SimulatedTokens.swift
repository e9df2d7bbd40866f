import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import Units

/// A few tokens, and what the committed log says about them. Each has a policy that allows or denies it one key.
struct SimulatedTokens {
    static let count = 3
    static let secrets = TokenSecrets(key: Array("the key of each simulated server".utf8))
    /// The results of `secrets.seal` for the secrets. Each call gives other bytes, and a seed must always give the same state.
    private static let sealed: [String] = [
        "015a0bcf7be7bf58ff0e0ef94c11e5ddd540617cbd2f8a406d3682c755a970fa9f8920dbf3",
        "011bea8dcce7f196b2de7ac4de6ff3b357057f9cc514acabcc9f9172c50a27aca833b1be0b",
        "016e367f066f744c1906c54114f1f4ef1da54b23489644224d27d53ec95cffd90f5e35f58a",
    ]
    static let need = AccessQuestion.write(.key, "key")

    /// What a token may do from an index on.
    enum TokenStatus { case unknown, denied, allowed }

    private struct Token {
        var exists = false
        var isAllowed = false
        var standings: [(index: UInt64, standing: TokenStatus)] = [(0, .unknown)]
    }

    private var tokens = Array(repeating: Token(), count: Self.count)

    static func secret(_ number: Int) -> String { "secret-\(number)" }
    private static func id(_ number: Int) -> String { "10000000-0000-4000-8000-00000000000\(number)" }

    // MARK: - Changes

    /// A command that makes a token or deletes it.
    static func command(_ number: Int, exists: Bool) -> LogCommand {
        if !exists { return DocumentStore.deleting(AccessToken.kind, Self.id(number)) }
        var token = AccessToken()
        token.id = Self.id(number)
        token.secretHash = self.secrets.hash(self.secret(number))
        token.sealedSecret = self.sealed[number]
        token.grants.policies = [Self.id(number)]
        return DocumentStore.putting(token.document)
    }

    /// A command that changes what a token's policy says.
    static func command(_ number: Int, isAllowed: Bool) -> LogCommand {
        var policy = StoredAccessPolicy()
        policy.id = Self.id(number)
        policy.name = "policy-\(number)"
        policy.rules = "key \"key\" { policy = \"\(isAllowed ? "write" : "read")\" }"
        return DocumentStore.putting(policy.document)
    }

    /// Called for each committed entry that is carried out, in order.
    mutating func committed(_ command: LogCommand, at index: UInt64) {
        for number in self.tokens.indices {
            switch command.kind {
            case .documentPut(let put) where put.name == Self.id(number):
                if put.kind == AccessToken.kind {
                    self.tokens[number].exists = true
                } else {
                    self.tokens[number].isAllowed = String(decoding: put.body, as: UTF8.self).contains("write")
                }
            case .documentDelete(let delete) where delete.name == Self.id(number): self.tokens[number].exists = false
            default: continue
            }
            let token = self.tokens[number]
            let standing = !token.exists ? TokenStatus.unknown : token.isAllowed ? .allowed : .denied
            if standing != token.standings.last?.standing {
                self.tokens[number].standings.append((index, standing))
            }
        }
    }

    // MARK: - What is true

    /// What a token may do in the state after an entry.
    func standing(_ number: Int, at index: UInt64) -> TokenStatus {
        self.tokens[number].standings.last { $0.index <= index }?.standing ?? .unknown
    }

    func standing(_ number: Int) -> TokenStatus { self.standing(number, at: .max) }

    /// True if the token may use the key in this state.
    static func isAllowed(_ number: Int, in registry: Registry) -> Bool {
        let policy: Document? = registry.document(StoredAccessPolicy.kind, namedExactly: Self.id(number)).value
        return registry.document(AccessToken.kind, namedExactly: Self.id(number)).value != nil
            && String(decoding: policy?.body ?? [], as: UTF8.self).contains("write")
    }

    /// The token that a command concerns.
    static func number(changedBy command: LogCommand) -> Int? {
        (0..<Self.count).first { number in
            switch command.kind {
            case .documentPut(let put): put.name == Self.id(number)
            case .documentDelete(let delete): delete.name == Self.id(number)
            default: false
            }
        }
    }

    /// What a caller says about the token.
    static func standing(_ caller: Caller?) -> TokenStatus {
        guard let caller, caller.kind == .token else { return .unknown }
        return caller.permits(Self.need) ? .allowed : .denied
    }
}
