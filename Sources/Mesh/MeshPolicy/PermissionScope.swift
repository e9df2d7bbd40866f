/// The requests that an `allow` admits, in a form that is cheap to store and to compare.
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
