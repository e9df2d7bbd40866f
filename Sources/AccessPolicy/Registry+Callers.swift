import Registry
import Units

extension Registry {
    /// The kinds of documents on which the rights of every token depend.
    private static let sharedKinds = [StoredAccessPolicy.kind, AccessRole.kind, AuthMethod.kind]
    private static let accessKinds = [AccessToken.kind] + sharedKinds

    /// The index of the last change of any token, policy, role or auth method.
    public var accessIndex: UInt64 { Self.accessKinds.map { self.documentIndex($0) }.max() ?? 0 }

    /// The index of the last change that may concern every token: of any policy, role or auth method.
    public var sharedAccessIndex: UInt64 { Self.sharedKinds.map { self.documentIndex($0) }.max() ?? 0 }

    /// `accessIndex`, for those who wait for the next change.
    public var accessChanges: Answer<Shown<UInt64>> {
        let index = self.accessIndex
        return Answer(value: Shown(index), index: index, watch: Self.accessWatch)
    }

    /// The keys to watch for changes of `accessIndex`.
    public static let accessWatch = ViewTopic.documents(kinds: Registry.accessKinds).watch
}

extension Caller {
    public convenience init(_ token: AccessToken, rights: AccessRights) {
        self.init(
            token.id == ReservedID.anonymous ? .anonymous : .token, accessor: token.id, label: token.label,
            method: token.method, expiration: token.expirationTime, rights: rights)
    }

    /// Opens the agent's own routes, and shows the nodes that it knows.
    public static func recovery(ofNode node: String) -> Caller {
        let rules = AccessRules([
            .init(.agent, .exactly(ByteKey(node)), .write), .init(.node, .beginning(ByteKey([])), .read),
        ])
        let part = AccessRights.Part(AccessSource(name: "agent recovery token"), rules)
        return Caller(.recovery, rights: AccessRights([part], defaultPolicy: .deny))
    }
}

extension AccessRefusal {
    /// The token is unknown because there are no tokens yet.
    public static let notBootstrapped = AccessRefusal(
        "ACL system must be bootstrapped before making any requests that require authorization: ACL not found")
    /// The token is unknown, like many others from the same address. The client gets status 429.
    public static let tooManyUnknownTokens = AccessRefusal(
        "too many unknown tokens from this address: ACL not found")
}
