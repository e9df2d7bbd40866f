import MeshPolicy

/// The mark of each caller of one service. A caller gets a new one when it loses some access.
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

    init(first: String) { (self.first, self.others) = (first, first) }

    /// Marks that end all streams, except those that have begun with the marks of the same occasion.
    public init(endingAllOn occasion: String) { self.init(first: "-" + digest(occasion)) }

    public subscript(caller: String) -> String { self.own[caller] ?? self.others }

    /// - Parameters:
    ///   - named: the callers with rules of their own. `before` had some until now.
    ///   - loses: is also asked about `*`, for all other callers.
    ///   - hasAccess: false if the caller may do nothing now. Its new mark begins with `!`, which ends its streams sooner.
    func revoking(
        with mark: String, named: Set<String>, before: Set<String>, hasAccess: (String) -> Bool,
        where loses: (String) -> Bool
    ) -> Self {
        // All unnamed callers then get one mark. That ends streams only if a wildcard or the default policy allows them.
        let isFull: Bool = self.own.keys.count { !named.contains($0) } > Self.maxUnnamed
        func next(_ caller: String) -> String {
            guard loses(caller) || isFull && !named.contains(caller) else { return self[caller] }
            return hasAccess(caller) ? mark : "!" + mark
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
        let lines: [String] = self.own.sorted { $0.key < $1.key }.flatMap { caller, mark in
            ServiceIdentity.spellings(of: caller).map { "\(mark.prefix(8))/svc/\($0)" }
        }
        return ([digest(filter)] + lines + [String(self.others.prefix(8))]).joined(separator: "\n")
    }
}
