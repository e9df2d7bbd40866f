import JSON
import Units

/// A JSON Web Token that a request must carry.
public struct TokenRequirement: Sendable, Hashable {
    /// A token by one issuer.
    public struct Provider: Sendable, Hashable {
        /// The `jwt-provider` entry, in lower case.
        public var name: String
        /// All must be in the token.
        public var claims: [Claim]

        public init(name: String, claims: [Claim] = []) {
            self.name = name
            self.claims = claims
        }
    }

    public struct Claim: Sendable, Hashable {
        /// The keys that lead to the claim.
        public var path: [String]
        /// The claim is this text, or a list that contains it.
        public var value: String

        public init(path: [String], value: String) {
            self.path = path
            self.value = value
        }

        func fits(_ payload: JSONValue) -> Bool {
            var value = payload
            for key in self.path {
                guard case .object(let fields) = value,
                    let field = fields.last(where: { $0.name.utf8.elementsEqual(key.utf8) })
                else { return false }
                value = field.value
            }
            let wanted = JSONValue.string(self.value)
            if case .array(let elements) = value { return elements.contains(wanted) }
            return value == wanted
        }
    }

    /// A token by any of them is enough.
    public var providers: [Provider]

    public init(providers: [Provider]) { self.providers = providers }

    public var test: RequestTest {
        .any(
            self.providers.map { provider in
                .all([.token(provider.name)] + provider.claims.map { .claim($0, by: provider.name) })
            })
    }
}

extension TokenRequirement {
    /// Reads a `JWT` block. Nil if there is none.
    init?(_ fields: EntryFields) {
        guard fields.has("JWT") else { return nil }
        self.providers = fields.object("JWT").list("Providers").map { provider in
            Provider(
                name: provider.text("Name").asciiLowercased,
                claims: provider.list("VerifyClaims").map { Claim(path: $0.texts("Path"), value: $0.text("Value")) })
        }
    }
}
