/// How a request is changed before rules check it and before it is forwarded. Dot segments are always resolved. Slashes stay by
/// default, as in Consul, so rules must expect each `EquivalentSpellings`. In Envoy, the settings are `normalize_path`, `merge_slashes`,
/// `path_with_escaped_slashes_action` and `headers_with_underscores_action`. They are applied in this order, except that the
/// third comes first.
public struct RequestNormalization: Sendable, Equatable {
    /// What happens to `%2F` and `%5C` in paths.
    public enum EscapedSlashes: String, Sendable, CaseIterable {
        case keep = "KEEP_UNCHANGED"
        case reject = "REJECT_REQUEST"
        /// The client is redirected to the decoded path.
        case redirect = "UNESCAPE_AND_REDIRECT"
        case unescape = "UNESCAPE_AND_FORWARD"
    }

    public enum Underscores: String, Sendable, CaseIterable {
        case allow = "ALLOW"
        case reject = "REJECT_REQUEST"
        case dropHeader = "DROP_HEADER"
    }

    public var mergesSlashes = false
    public var escapedSlashes = EscapedSlashes.keep
    public var underscores = Underscores.allow

    public init() {}

    /// The request as permissions see it; nil when Envoy rejects it.
    public func apply(to request: RequestFacts) -> RequestFacts? {
        var request = request
        switch self.underscores {
        case .allow: break
        case .reject: if request.headers.keys.contains(where: { $0.contains("_") }) { return nil }
        case .dropHeader: request.dropHeaders { $0.contains("_") }
        }
        guard let path = self.apply(toPath: request.path) else { return nil }
        request.path = path
        return request
    }
}
