// Validates config entries: first each field by the rules in its line, then the further checks that stand below the fields of
// each kind. These compare several fields, or have Consul's texts. Errors contain the path of the field.

extension ConfigEntry {
    /// Checks the values of an entry that has the structure of its kind.
    public func validate() throws(ConfigEntryError) {
        try self.validateName()
        var checks = EntryChecks()
        checks.rules(of: self.kind.shape, in: self.fields)
        switch self.kind {
        case .serviceDefaults: checks.serviceDefaults(self.fields)
        case .proxyDefaults: checks.proxyDefaults(self.fields)
        case .mesh: checks.mesh(self.fields)
        case .serviceIntentions: checks.intentions(self.fields)
        case .ingressGateway: checks.ingress(self.fields)
        case .serviceRouter: checks.router(self.fields)
        case .serviceSplitter: checks.splitter(self.fields)
        case .serviceResolver: checks.resolver(self.fields)
        case .terminatingGateway: checks.terminating(self.fields)
        case .apiGateway: checks.apiGateway(self.fields)
        case .httpRoute: checks.httpRoute(self.fields)
        case .tcpRoute: checks.tcpRoute(self.fields)
        case .jwtProvider: checks.tokenProvider(self.fields)
        case .fileSystemCertificate, .inlineCertificate, .exportedServices:
            // The API checks certificates and `exportProblem`.
            break
        }
        if let problem = checks.problem { throw .invalid(problem) }
    }

    private func validateName() throws(ConfigEntryError) {
        if self.name.isEmpty { throw .invalid("Name is required") }
        // The name is part of a URL path and of a document name.
        if self.name.utf8.count > 512 || self.name.utf8.contains(where: { $0 < 0x20 }) {
            throw .invalid("Name: must have at most 512 bytes, none of them a control character")
        }
    }
}

/// Remembers the first problem.
struct EntryChecks {
    private(set) var problem: String?

    mutating func demand(_ isRight: Bool, _ path: String, _ text: @autoclosure () -> String) {
        if !isRight && self.problem == nil { self.problem = path.isEmpty ? text() : "\(path): \(text())" }
    }

    /// A text in which Envoy replaces commands.
    mutating func format(_ text: String, at path: String) {
        if let problem = FormatString.problem(in: text) { self.demand(false, path, problem) }
    }
}
