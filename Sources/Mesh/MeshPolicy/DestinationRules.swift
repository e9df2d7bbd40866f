import JSON
import Units

/// The rules about who may talk to one destination, in order of evaluation. The first rule that names the source decides. All
/// access decisions use this type: Envoy's RBAC, the built-in proxy, `/v1/agent/connect/authorize` and `intention check`.
public struct DestinationRules: Sendable, Equatable {
    /// In descending order of precedence. Names are in lower case, and each source occurs once.
    public let intentions: [Intention]
    /// The position of each source in `intentions`.
    private let places: [ByteKey: Int]
    /// Applies when no intention names the source, or when none of its permissions matches.
    public var fallback: Intention.Action
    /// The token that every request must carry, whoever sends it. Nil if none is needed.
    public var token: TokenRequirement?
    /// The changes to a request before it is matched. Envoy must get the same settings.
    public var normalization: RequestNormalization

    public init(
        intentions: [Intention], fallback: Intention.Action, token: TokenRequirement? = nil,
        normalization: RequestNormalization = RequestNormalization()
    ) {
        self.intentions = intentions
        self.places = Dictionary(intentions.enumerated().map { (ByteKey($1.source), $0) }) { first, _ in first }
        self.fallback = fallback
        self.token = token
        self.normalization = normalization
    }

    /// The names of the `jwt-provider` entries that the rules need, in lower case.
    public var tokenProviders: Set<String> {
        var all = [self.token]
        for case .permissions(let permissions) in self.intentions.map(\.rule) { all += permissions.map(\.token) }
        return Set(all.compactMap { $0 }.flatMap(\.providers).map(\.name))
    }

    /// The intention that applies to a source; nil when the fallback applies.
    /// - Parameter source: the service's name, as in its certificate.
    public func intention(from source: String) -> Intention? {
        [source.asciiLowercased, Intention.anyone].compactMap { self.places[ByteKey($0)] }.min()
            .map { self.intentions[$0] }
    }

    /// - Parameters:
    ///   - source: the service's name, as in its certificate.
    ///   - request: nil when requests are not read, as on a TCP connection. Sources with permissions are then denied.
    public func decide(from source: String, request: RequestFacts?) -> Intention.Action {
        switch self.admission(of: source) {
        case .everything: return .allow
        case .nothing: return .deny
        case .requests(let test):
            guard let request, let request = self.normalization.apply(to: request) else { return .deny }
            return test.fits(request) ? .allow : .deny
        }
    }

    /// Says which requests of a source the rules allow.
    public enum Admission: Sendable, Equatable {
        case nothing
        case everything
        /// Requests must be read to know it. So connections whose requests are not read are denied.
        case requests(RequestTest)
    }

    public func admission(of source: String) -> Admission {
        self.admission(by: self.intention(from: source)?.rule ?? .action(self.fallback))
    }

    /// - Parameter rule: of the intention that applies to the source.
    public func admission(by rule: Intention.Rule) -> Admission {
        let token = self.token.map { [$0.test] } ?? []
        switch rule {
        case .action(.deny): return .nothing
        case .action(.allow): return token.isEmpty ? .everything : .requests(.all(token))
        case .permissions(let permissions): return .requests(.all([self.admission(by: permissions)] + token))
        }
    }

    /// The requests that a list of permissions admits. The first matching permission decides, and the fallback applies
    /// when none matches. Envoy's rules have no order, so the result does not depend on one: requests that an earlier
    /// permission denies are excluded from every later one that allows.
    func admission(by permissions: [Permission]) -> RequestTest {
        var allowed: [RequestTest] = []
        var denied: [RequestTest] = []
        var isReadable = true
        for permission in permissions {
            // If a permission is unreadable, deny everything from there on.
            guard let test = permission.test(self.normalization) else { isReadable = false; break }
            switch permission.action {
            case .allow: allowed.append(.all([test, .not(.any(denied))]))
            case .deny: denied.append(test)
            }
            if let refusal = permission.withoutToken(self.normalization) { denied.append(refusal) }
        }
        if isReadable, self.fallback == .allow { allowed.append(.not(.any(denied))) }
        return .all([.not(Self.hidden), .any(allowed)])
    }

    /// No permission admits these paths, because no rule can see what they mean.
    static let hidden = Expression(EquivalentSpellings.hiddenDots).map { RequestTest.path(.expression($0)) } ?? .all([])
}

extension Permission {
    /// The requests that match, but lack the token. As in Consul, no later permission admits them. Nil if it needs no token.
    func withoutToken(_ normalization: RequestNormalization) -> RequestTest? {
        self.token.map { .all([self.http.inAnyReading(normalization) ?? .all([]), .not($0.test)]) }
    }

    /// Nil if it can't be evaluated.
    func test(_ normalization: RequestNormalization) -> RequestTest? {
        switch self.action {
        case .allow:
            self.http.asWritten(normalization).map { test in .all([test] + (self.token.map { [$0.test] } ?? [])) }
        // A caller could leave its token out, so it does not matter here.
        case .deny: self.http.inAnyReading(normalization)
        }
    }
}

/// The parts of a request that permissions can check.
public struct RequestFacts: Sendable, Equatable {
    /// In upper case.
    public var method: String
    /// As in the request line, including the query.
    public var path: String
    /// With names in lower case.
    public private(set) var headers: [String: [String]] = [:]
    /// The contents of the valid tokens in the request, by the name of their provider in lower case.
    public var tokens: [String: JSONValue] = [:]

    public init(method: String, path: String, headers: [(name: String, value: String)] = []) {
        self.method = method
        self.path = path
        for (name, value) in headers { self.add(name, value) }
    }

    private mutating func add(_ name: String, _ value: String) {
        self.headers[Self.canonical(name), default: []].append(value.trimmingBlanks)
    }

    /// Envoy uses the HTTP/2 name for `Host`.
    static func canonical(_ name: String) -> String {
        let name = name.asciiLowercased
        return name == "host" ? ":authority" : name
    }

    /// All values that were sent with this name.
    public func header(_ name: String) -> [String] {
        switch Self.canonical(name) {
        case ":method": [self.method]
        case ":path": [self.path]
        case let name: self.headers[name, default: []]
        }
    }

    mutating func dropHeaders(where isUnwanted: (String) -> Bool) {
        self.headers = self.headers.filter { !isUnwanted($0.key) }
    }
}

extension String {
    /// Removes spaces and tabs at both ends. They do not belong to a header's value or to an element of a list (RFC
    /// 9110 §5.5, §5.6.1).
    var trimmingBlanks: String {
        let isBlank = { (character: Character) in character == " " || character == "\t" }
        return String(self.drop(while: isBlank).reversed().drop(while: isBlank).reversed())
    }
}
