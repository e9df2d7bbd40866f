import Units

// What `service-intentions` may contain. `ConfigEntry+Intentions.swift` reads and writes them.

extension ConfigEntry.Kind {
    static let intentionFields: [EntryField] = [
        EntryField.list("Sources", source).always.checked(.required("at least one source is required")), jwt,
    ].flatMap { $0 }

    private static let source: [EntryField] = [
        EntryField.text("Name").always.checked(.required, .wholeWildcard),
        EntryField.text("Peer").checked(.peerName),
        EntryField.text("Action"),
        EntryField.list("Permissions", EntryField.text("Action").always.checked(.action), requests, jwt),
        EntryField.integers("Precedence").always,
        EntryField.text("LegacyID"),
        EntryField.text("Type").always.checked(.text { $0 == "consul" ? nil : "must be set to 'consul'" }),
        EntryField.text("Description").checked(.text { $0.utf8.count <= 512 ? nil : "exceeds 512 bytes" }),
        EntryField.textMap("LegacyMeta")
            .checked(.that("has more than 64 pairs") { name, source in source.textMap(name).count <= 64 }),
        EntryField.text("LegacyCreateTime", "LegacyUpdateTime"),
    ].flatMap { $0 }

    private static let requests = EntryField.object(
        "HTTP", EntryField.text("PathExact", "PathPrefix").checked(.requestPath),
        EntryField.text("PathRegex").checked(.expression),
        EntryField.list(
            "Header", EntryField.text("Name").always.checked(.required), EntryField.flags("Present"),
            EntryField.text("Exact", "Prefix", "Suffix", "Contains"), EntryField.text("Regex").checked(.expression),
            EntryField.flags("IgnoreCase", "Invert")),
        EntryField.texts("Methods")
    ).checked(.required)

    static let jwt = EntryField.object(
        "JWT",
        EntryField.list(
            "Providers", EntryField.text("Name").always.checked(.required),
            EntryField.list(
                "VerifyClaims", EntryField.texts("Path").checked(.claim), EntryField.text("Value").checked(.required))
        ).checked(.required("at least one provider is required"))
    ).keptEmpty
}

extension FieldRule {
    fileprivate static let wholeWildcard = FieldRule.text {
        $0 == "*" || !$0.contains("*") ? nil : "wildcard character '*' cannot be used with partial values"
    }

    fileprivate static let action = FieldRule.that("must be set to 'allow' or 'deny'") { name, object in
        ["allow", "deny"].contains(object.text(name))
    }

    fileprivate static let requestPath = FieldRule.text {
        $0.hasPrefix("/") ? nil : "doesn't start with '/': \(quote($0))"
    }

    fileprivate static let claim = FieldRule.that("must name a claim") { name, claim in
        !claim.texts(name).isEmpty && !claim.texts(name).contains("")
    }
}

// MARK: - Further checks

extension EntryChecks {
    static let methods = ["CONNECT", "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "TRACE"]

    mutating func intentions(_ fields: EntryFields) {
        let destination = fields.text("Name")
        self.check(.wholeWildcard, "Name", of: fields)
        self.demand(
            destination != "*" || !fields.has("JWT"), "JWT",
            "cannot be specified on intentions with wildcarded destinations")
        var names: Set<String> = []
        for (place, source) in fields.list("Sources").enumerated() {
            let path = "Sources[\(place)]."
            let name = source.text("Name")
            self.demand(names.insert(source.nameAndPeer).inserted, path + "Name", "\(quote(name)) is there twice")
            // A client that edits by id may not know `SourcePeer`, and would make the source a local one.
            self.demand(source.peer == nil || !source.has("LegacyID"), path + "LegacyID", "cannot be set with Peer")
            self.rule(of: source, destination, at: path)
        }
    }

    private mutating func rule(of source: EntryFields, _ destination: String, at path: String) {
        let permissions = source.list("Permissions")
        if permissions.isEmpty { return self.check(.action, "Action", of: source, at: path) }
        self.demand(!source.has("Action"), path + "Action", "must be omitted if Permissions are specified")
        self.demand(
            destination != "*", path + "Permissions", "cannot be specified on intentions with wildcarded destinations")
        for (place, permission) in permissions.enumerated() {
            let path = "\(path)Permissions[\(place)]."
            if permission.text("Action") == "deny" {
                self.check(
                    .notOffered("a caller could leave its token out. Allow the tokens that you want instead"), "JWT",
                    of: permission, at: path)
            }
            self.http(permission.object("HTTP"), at: path + "HTTP.")
            // Only the first problem is reported. A problem of the field itself has been found before this check.
            self.demand(
                self.problem != nil || Permission(permission).canBeHeld, path + "HTTP",
                "is too large: a denial holds for all spellings of a request, and these are more than an expression can say"
            )
        }
    }

    private mutating func http(_ fields: EntryFields, at path: String) {
        let paths = ["PathExact", "PathPrefix", "PathRegex"].filter { fields.has($0) }
        self.demand(
            paths.count <= 1, path + (paths.last ?? ""),
            "should only contain at most one of PathExact, PathPrefix, or PathRegex")
        for (place, header) in fields.list("Header").enumerated() {
            self.header(header, at: "\(path)Header[\(place)].")
        }
        var methods: Set<String> = []
        for (place, method) in fields.texts("Methods").enumerated() {
            let path = "\(path)Methods[\(place)]"
            self.demand(Self.methods.contains(method), path, "\(quote(method)) is no method, such as \"GET\"")
            self.demand(methods.insert(method).inserted, path, "\(quote(method)) is there twice")
        }
    }

    private mutating func header(_ fields: EntryFields, at path: String) {
        let tests = ["Present", "Exact", "Prefix", "Suffix", "Contains", "Regex"].filter { fields.has($0) }
        self.demand(
            tests.count == 1, path + (tests.last ?? "Present"),
            "exactly one of Present, Exact, Prefix, Suffix, Contains, or Regex must be set")
        self.demand(
            !fields.has("IgnoreCase") || !(fields.has("Present") || fields.has("Regex")), path + "IgnoreCase",
            "has no meaning with Present or Regex")
    }
}

/// A header name must be a token (RFC 9110 §5.1).
func isHeaderName(_ name: some StringProtocol) -> Bool {
    !name.isEmpty
        && name.utf8.allSatisfy { byte in
            (0x30...0x39).contains(byte) || (0x61...0x7A).contains(byte | 0x20)
                || "!#$%&'*+-.^_`|~".utf8.contains(byte)
        }
}
