import Testing

/// The role of the node under test.
public enum Role: String, Sendable, CaseIterable {
    case server = "a server"
    case agent = "a client agent"

    @TaskLocal fileprivate static var chosen: Role?

    /// The role in the current test. A test that asks for it without one of the traits below fails: it would only ever run
    /// on a server, and nobody would notice.
    public static var current: Role {
        if let chosen = self.chosen { return chosen }
        Issue.record("This test runs on a server only. Add `.inBothRoles`, or `.inOneRole` with the reason.")
        return .server
    }
}

/// Runs each test twice, first with `Role.server`, then with `Role.agent`. Each issue names the role. Tests with
/// `InOneRole` run once.
public struct InBothRoles: TestTrait, SuiteTrait, TestScoping {
    public var isRecursive: Bool { true }

    public func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        let runsOnce = test.traits.contains { $0 is InOneRole }
        for role in runsOnce ? [.server] : Role.allCases {
            let naming: IssueHandlingTrait = .compactMapIssues { issue in
                var issue = issue
                issue.comments.append("asked of \(role.rawValue)")
                return issue
            }
            try await naming.provideScope(for: test, testCase: testCase) {
                try await Role.$chosen.withValue(role) { try await function() }
            }
        }
    }
}

/// Runs a test, or each test of a suite, only once, with `Role.server`.
public struct InOneRole: TestTrait, SuiteTrait, TestScoping {
    public let comments: [Comment]
    public var isRecursive: Bool { true }

    public func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        try await Role.$chosen.withValue(.server) { try await function() }
    }
}

extension Trait where Self == InBothRoles {
    public static var inBothRoles: Self { InBothRoles() }
}

extension Trait where Self == InOneRole {
    /// - Parameter reason: why the test can't pass on a client agent, or would only repeat itself.
    public static func inOneRole(_ reason: Comment) -> Self { InOneRole(comments: [reason]) }
}
