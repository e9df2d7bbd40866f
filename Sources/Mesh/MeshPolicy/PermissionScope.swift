/// The requests that a permission is about, in a form that is cheap to store and to compare.
public struct PermissionScope: Sendable, Equatable, Codable {
    private var path: PathMatch = .any
    /// Empty for all.
    private var methods: [String] = []
    /// The tests of headers and tokens. Empty if there are none.
    private var others: String = ""

    /// All requests.
    public init() {}

    public init(_ permission: Permission) {
        (self.path, self.methods) = (permission.http.path, permission.http.methods)
        if !permission.http.headers.isEmpty { self.others += "\(permission.http.headers)" }
        if let token = permission.token { self.others += "\(token)" }
    }

    /// The value of `beginnings` that says nothing about a request.
    public static let anyBeginning: String = "/"

    /// Each of its requests begins with one of these, if its path is written plainly. They are in lower case: `/orders`, or
    /// `get/orders` for one method.
    public var beginnings: Set<String> {
        var start: Substring = ""
        switch self.path {
        case .any, .regex: break
        case .exact(let text), .prefix(let text):
            // A deny stands for the path that these forms lead to.
            if !text.hasPrefix("/") || text.contains("%") || text.contains("//") || text.contains("/.") { break }
            start = text.prefix(while: Self.isPlain)
        }
        // A deny of `/admin/` also takes `/admin`.
        let path: String = "/" + start.lowercased().split(separator: "/").joined(separator: "/")
        return self.methods.isEmpty ? [path] : Set(self.methods.map { $0.lowercased() + path })
    }

    /// Each request that begins with one of these is among its requests: `/Orders`, or `GET/orders?` for one method and an exact path.
    public var certainBeginnings: [String] {
        let (path, end): (String, String)
        switch self.path {
        case .any: (path, end) = ("/", "")
        case .prefix(let text): (path, end) = (text, "")
        case .exact(let text): (path, end) = (text, "?")
        case .regex: return []
        }
        guard self.others.isEmpty, path.hasPrefix("/"), path.allSatisfy(Self.isPlain) else { return [] }
        return (self.methods.isEmpty ? [""] : self.methods).map { $0 + path + end }
    }

    private static func isPlain(_ character: Character) -> Bool {
        character.isASCII && (character.isLetter || character.isNumber || "/-._~".contains(character))
    }

    /// False unless it is plain to see that this has each request of the other.
    public func includes(_ other: PermissionScope) -> Bool {
        guard self.others.isEmpty || self.others == other.others,
            self.methods.isEmpty || !other.methods.isEmpty && other.methods.allSatisfy(self.methods.contains)
        else { return false }
        switch (self.path, other.path) {
        case (.any, _), (.prefix("/"), _): return true
        case (.prefix(let start), .prefix(let text)), (.prefix(let start), .exact(let text)):
            return text.utf8.starts(with: start.utf8)
        default: return self.path == other.path
        }
    }
}
