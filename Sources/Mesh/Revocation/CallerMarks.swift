import MeshPolicy

/// The mark of each caller of one service. A caller gets a new one when it loses access.
///
/// If it loses only some paths or methods, its mark gains a loss instead: a tab, a mark, and the beginning of these requests. So its other
/// requests go on.
public struct CallerMarks: Sendable, Equatable, Codable {
    /// The mark with which all began.
    public let first: String
    /// The mark of the last revocation. "" until there is one.
    public private(set) var latest: String = ""
    private var others: String
    /// The callers that have another mark than `others`.
    private var own: [String: String] = [:]

    /// How many callers keep a mark of their own when no rule names them any more.
    private static let maxUnnamed: Int = 1024
    /// How many losses a mark can have. With more, the caller gets a new one.
    private static let maxLosses: Int = 32

    init(first: String) { (self.first, self.others) = (first, first) }

    /// Marks that end all streams, except those that have begun with the marks of the same occasion.
    public init(endingAllOn occasion: String) { self.init(first: "-" + digest(occasion)) }

    public subscript(caller: String) -> String { self.own[caller] ?? self.others }

    /// - Parameters:
    ///   - named: the callers with rules of their own. `before` had some until now.
    ///   - lost: the beginnings of the requests that a caller may have lost. It is also asked about `*`, for all other callers.
    ///   - hasAccess: false if the caller may do nothing now. Its new mark begins with `!`, which ends its streams sooner.
    func revoking(
        with mark: String, named: Set<String>, before: Set<String>, hasAccess: (String) -> Bool,
        lost: (String) -> Set<String>
    ) -> Self {
        // All unnamed callers then get one mark. That ends streams only if a wildcard or the default policy allows them.
        let isFull: Bool = self.own.keys.count { !named.contains($0) } > Self.maxUnnamed
        func next(_ caller: String) -> String {
            let beginnings: Set<String> =
                isFull && !named.contains(caller) ? [PermissionScope.anyBeginning] : lost(caller)
            if beginnings.isEmpty { return self[caller] }
            guard hasAccess(caller) else { return "!" + mark }
            let parts: [Substring] = self[caller].split(separator: "\t")
            let losses: [Substring] =
                parts.dropFirst().filter { !beginnings.contains(String($0.dropFirst(8))) }
                + beginnings.sorted().map { mark.prefix(8) + $0 }
            let isWhole: Bool = beginnings.contains(PermissionScope.anyBeginning) || losses.count > Self.maxLosses
            return isWhole ? mark : (Array(parts.prefix(1)) + losses).joined(separator: "\t")
        }
        var marks = CallerMarks(first: self.first)
        (marks.latest, marks.others) = (mark, next(Intention.anyone))
        for caller in named.union(before).union(self.own.keys) {
            let own: String = next(caller)
            if own != marks.others { marks.own[caller] = own }
        }
        return marks
    }

    /// The form that Wasm/Filter.swift reads.
    func table(for filter: String) -> String {
        func line(_ mark: String, _ end: String) -> String { "\(mark.prefix(8))\(end)\(mark.drop { $0 != "\t" })" }
        let lines: [String] = self.own.sorted { $0.key < $1.key }.flatMap { caller, mark in
            ServiceIdentity.spellings(of: caller).map { line(mark, "/svc/\($0)") }
        }
        return ([digest(filter)] + lines + [line(self.others, "")]).joined(separator: "\n")
    }
}
