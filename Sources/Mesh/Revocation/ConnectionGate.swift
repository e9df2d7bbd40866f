import Cryptography
import MeshPolicy

/// The history of the callers that may hold streams to one service: TCP connections, or requests such as WebSockets.
///
/// Envoy checks a stream only at its start. So each caller has a mark, which stays while the rules only allow it more. A
/// `RevocationFilter` ends the streams that began under another mark.
public struct ConnectionGate: Sendable, Equatable, Codable {
    /// Changes whenever a caller loses access, and never returns to an earlier value.
    private var mark: String = ""
    /// Nil until a caller loses access. All have `mark` until then.
    private var revoked: CallerMarks?
    /// True if callers that no intention names may do anything.
    public private(set) var allowsOthers: Bool = false
    /// The callers for which the opposite holds.
    public private(set) var exceptions: Set<String> = []
    /// The steps that decide on a request, by source or `*`. Nil if requests are not read.
    private var requests: [String: [String]]?
    /// The requests that the step of each permission is about. Nil if requests are not read.
    private var scopes: [String: PermissionScope]?

    private static let maxKept: Int = 16

    public var marks: CallerMarks { self.revoked ?? CallerMarks(first: self.mark) }

    /// - Parameters:
    ///   - last: nil if it is not known.
    ///   - origin: keeps new marks apart from those of a history that is lost, in whole or in part. It must be new in each process,
    ///     and whenever a gate was forgotten.
    public init(
        _ rules: DestinationRules, readsRequests: Bool = false, after last: ConnectionGate?, origin: String = ""
    ) {
        // Intentions after the one for `*` have no effect.
        let named: ArraySlice<Intention> = rules.intentions.prefix { $0.source != Intention.anyone }
        let others: Intention.Rule = rules.intentions.dropFirst(named.count).first?.rule ?? .action(rules.fallback)
        if readsRequests {
            var scopes: [String: PermissionScope] = ["+": PermissionScope()]
            var requests: [String: [String]] = [Intention.anyone: rules.steps(of: others, &scopes)]
            for intention in named { requests[intention.source] = rules.steps(of: intention.rule, &scopes) }
            (self.requests, self.scopes) = (requests, scopes)
        } else {
            let isAllowed = { (rule: Intention.Rule) -> Bool in rule == .action(.allow) && rules.token == nil }
            self.allowsOthers = isAllowed(others)
            self.exceptions = Set(named.filter { isAllowed($0.rule) != isAllowed(others) }.map(\.source))
        }
        if let last,
            self.named.union(last.named + [Intention.anyone]).allSatisfy({ self.lost(by: $0, since: last).isEmpty })
        {
            (self.mark, self.revoked) = (last.mark, last.revoked)
            return
        }
        let steps: String = self.requests.map { "\($0.sorted { $0.key < $1.key })" } ?? ""
        self.mark = digest("\(last?.mark ?? "")\(origin) \(self.allowsOthers) \(self.exceptions.sorted())\(steps)")
        guard let last else { return }
        self.revoked = last.marks.revoking(
            with: self.mark, named: self.named, before: last.named, hasAccess: self.admits
        ) {
            self.lost(by: $0, since: last)
        }
    }

    /// The callers with rules of their own.
    private var named: Set<String> {
        self.requests.map { Set($0.keys).subtracting([Intention.anyone]) } ?? self.exceptions
    }

    /// True if the caller may open a connection, or send some requests.
    private func admits(_ caller: String) -> Bool {
        guard let requests = self.requests else { return self.allowsOthers != self.exceptions.contains(caller) }
        return (requests[caller] ?? requests[Intention.anyone] ?? []).contains { $0.hasPrefix("+") }
    }

    /// The `PermissionScope.beginnings` of what the caller may have lost, each followed by some that it certainly keeps.
    /// `*` stands for those without rules of their own.
    private func lost(by caller: String, since last: ConnectionGate) -> Set<String> {
        let all: Set<String> = [PermissionScope.anyBeginning]
        guard let requests = self.requests, let earlier = last.requests else {
            return self.admits(caller) || !last.admits(caller) ? [] : all
        }
        let new: [String] = requests[caller] ?? requests[Intention.anyone] ?? []
        let old: [String] = earlier[caller] ?? earlier[Intention.anyone] ?? []
        if new == old { return [] }
        // These steps decide before any deny.
        let kept: [String] = new.prefix { $0.hasPrefix("+") }.flatMap { self.scopes?[$0]?.certainBeginnings ?? [] }
        // A step that allowed loses nothing if another one includes it now, and no further deny stands before that.
        let parts: [Set<String>] = old.indices.filter { old[$0].hasPrefix("+") }.map { (place: Int) -> Set<String> in
            guard let scope = last.scopes?[old[place]] else { return all }
            guard let now = new.firstIndex(where: { $0.hasPrefix("+") && self.scopes?[$0]?.includes(scope) == true })
            else { return scope.beginnings }
            let denies: Set<String> = Set(new[..<now].filter { $0.hasPrefix("-") }).subtracting(old[..<place])
            let denied: Set<String> = Set(denies.flatMap { self.scopes?[$0]?.beginnings ?? all })
            return denied.isSuperset(of: all) ? scope.beginnings : denied
        }
        return Set(parts.joined().map { ([$0] + kept.prefix(Self.maxKept)).joined(separator: " ") })
    }
}

/// 8 to 16 hexadecimal digits.
func digest(_ text: String) -> String {
    SHA256.hash(Array(text.utf8)).bytes.prefix(8).map { String($0, radix: 16) }.joined()
}

extension DestinationRules {
    /// The first step that matches a request decides. `+` allows and `-` denies, and the digest of the condition follows.
    fileprivate func steps(of rule: Intention.Rule, _ scopes: inout [String: PermissionScope]) -> [String] {
        let first: [String] = self.token.map { ["-" + digest("\($0)")] } ?? []
        guard case .permissions(let permissions) = rule else { return rule == .action(.allow) ? first + ["+"] : [] }
        let steps: [String] = permissions.flatMap { permission -> [String] in
            let condition: String = digest("\(permission)")
            let signs: [String] = permission.action == .deny ? ["-"] : permission.token == nil ? ["+"] : ["+", "-"]
            for sign in signs { scopes[sign + condition] = PermissionScope(permission) }
            return signs.map { $0 + condition }
        }
        return first + steps + (self.fallback == .allow ? ["+"] : [])
    }
}
