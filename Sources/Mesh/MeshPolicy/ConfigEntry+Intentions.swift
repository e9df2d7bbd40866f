import HCL

// The `service-intentions` entry of a destination contains one intention for each source.

extension ConfigEntry {
    /// The intentions of a `service-intentions` entry for the services of this mesh, in order of evaluation.
    public var intentions: [Intention] { self.allIntentions.filter { $0.peer == nil } }

    /// With those for the services of peers.
    public var allIntentions: [Intention] {
        guard self.kind == .serviceIntentions else { return [] }
        return self.fields.list("Sources").map { source in
            var intention = Intention(
                source: source.text("Name"), destination: self.name,
                // Refused since there are such entries. A newer version may have written it.
                rule: self.name == Intention.anyone && self.fields.has("JWT") ? .action(.deny) : Intention.Rule(source),
                description: source.text("Description"), meta: source.textMap("LegacyMeta"),
                legacyID: source.text("LegacyID"), createdAt: source.text("LegacyCreateTime"),
                updatedAt: source.text("LegacyUpdateTime"), peer: source.peer)
            intention.createIndex = self.createIndex
            intention.modifyIndex = self.modifyIndex
            return intention
        }
    }

    /// The entry of a destination with these intentions in place of `allIntentions`; nil when there are none.
    /// - Parameter entry: the present entry. Its other fields stay.
    public static func holding(
        _ intentions: [Intention], toward destination: String, replacing entry: ConfigEntry?
    ) throws(ConfigEntryError) -> ConfigEntry? {
        if intentions.isEmpty { return nil }
        let sources = HCLValue(.list(intentions.map { HCLValue(.object($0.source(in: destination))) }))
        var fields =
            entry?.content.fields ?? [
                HCLField("Kind", HCLValue(.text(Kind.serviceIntentions.rawValue))),
                HCLField("Name", HCLValue(.text(destination))), HCLField("Sources", sources),
            ]
        for place in fields.indices where fields[place].name == "Sources" { fields[place].value = sources }
        var changed = try ConfigEntry(reading: HCLValue(.object(fields)))
        // No user has written these fields.
        changed.patch = nil
        return changed
    }
}

extension ConfigEntry.Kind {
    /// Adds precedence and type to each source.
    static func completedIntentions(_ fields: [HCLField]) -> [HCLField] {
        fields.map { field in
            guard field.name == "Sources", case .list(let sources) = field.value.content else { return field }
            let destination = EntryFields(HCLValue(.object(fields))).text("Name")
            let completed = sources.map { source in
                HCLValue(
                    .object((source.fields ?? []).map { Self.completed($0, of: EntryFields(source), destination) }))
            }
            return HCLField(field.name, HCLValue(.list(completed)))
        }
    }

    /// Moves the source `*` to the end.
    static func inOrderOfEvaluation(_ fields: [HCLField]) -> [HCLField] {
        fields.map { field in
            guard field.name == "Sources", case .list(let sources) = field.value.content else { return field }
            let isAnyone = { (source: HCLValue) in EntryFields(source).text("Name") == Intention.anyone }
            return HCLField(field.name, HCLValue(.list(sources.filter { !isAnyone($0) } + sources.filter(isAnyone))))
        }
    }

    private static func completed(_ field: HCLField, of source: EntryFields, _ destination: String) -> HCLField {
        switch field.name {
        case "Precedence":
            let intention = Intention(source: source.text("Name"), destination: destination, rule: .action(.deny))
            return HCLField(field.name, HCLValue(.integer(Int64(intention.precedence))))
        case "Type" where field.value.isZero: return HCLField(field.name, HCLValue(.text("consul")))
        default: return field
        }
    }
}

// MARK: - Reading

extension Intention.Rule {
    fileprivate init(_ source: EntryFields) {
        let permissions = source.list("Permissions")
        if permissions.isEmpty {
            // Anything except `allow` denies access.
            self = .action(Intention.Action(rawValue: source.text("Action")) ?? .deny)
        } else {
            self = .permissions(permissions.map { Permission($0) })
        }
    }
}

extension Permission {
    init(_ fields: EntryFields) {
        let http = fields.object("HTTP")
        let path: PathMatch =
            if http.has("PathExact") { .exact(http.text("PathExact")) } else if http.has("PathPrefix") {
                .prefix(http.text("PathPrefix"))
            } else if http.has("PathRegex") { .regex(http.text("PathRegex")) } else { .any }
        self.init(
            action: Intention.Action(rawValue: fields.text("Action")) ?? .deny,
            http: HTTPMatch(
                path: path, headers: http.list("Header").map { HeaderMatch($0) }, methods: http.texts("Methods")),
            token: TokenRequirement(fields))
    }
}

extension HeaderMatch {
    fileprivate init(_ fields: EntryFields) {
        let value: Value =
            if fields.has("Exact") { .exact(fields.text("Exact")) } else if fields.has("Prefix") {
                .prefix(fields.text("Prefix"))
            } else if fields.has("Suffix") { .suffix(fields.text("Suffix")) } else if fields.has("Contains") {
                .contains(fields.text("Contains"))
            } else if fields.has("Regex") { .regex(fields.text("Regex")) } else { .present }
        self.init(
            name: fields.text("Name"), value: value, ignoresCase: fields.flag("IgnoreCase"),
            isInverted: fields.flag("Invert"))
    }
}

// MARK: - Writing

extension Intention {
    fileprivate func source(in destination: String) -> [HCLField] {
        var fields = [HCLField("Name", HCLValue(.text(self.source)))]
        if let peer = self.peer { fields.append(HCLField("Peer", HCLValue(.text(peer)))) }
        switch self.rule {
        case .action(let action): fields.append(HCLField("Action", HCLValue(.text(action.rawValue))))
        case .permissions(let permissions):
            fields.append(HCLField("Permissions", HCLValue(.list(permissions.map { HCLValue(.object($0.fields)) }))))
        }
        for (name, text) in [
            ("LegacyID", self.legacyID), ("Description", self.description), ("LegacyCreateTime", self.createdAt),
            ("LegacyUpdateTime", self.updatedAt),
        ] { fields.append(HCLField(name, HCLValue(.text(text)))) }
        let meta = self.meta.sorted { $0.key < $1.key }.map { HCLField($0.key, HCLValue(.text($0.value))) }
        fields.append(HCLField("LegacyMeta", HCLValue(.object(meta))))
        return fields
    }
}

extension Permission {
    /// The JSON object that the API shows.
    public var json: [UInt8] { Array(HCLValue(.object(self.fields)).json.utf8) }

    fileprivate var fields: [HCLField] {
        var http: [HCLField] = []
        switch self.http.path {
        case .any: break
        case .exact(let text): http.append(HCLField("PathExact", HCLValue(.text(text))))
        case .prefix(let text): http.append(HCLField("PathPrefix", HCLValue(.text(text))))
        case .regex(let text): http.append(HCLField("PathRegex", HCLValue(.text(text))))
        }
        if !self.http.headers.isEmpty {
            http.append(HCLField("Header", HCLValue(.list(self.http.headers.map { HCLValue(.object($0.fields)) }))))
        }
        if !self.http.methods.isEmpty {
            http.append(HCLField("Methods", HCLValue(.list(self.http.methods.map { HCLValue(.text($0)) }))))
        }
        var fields = [
            HCLField("Action", HCLValue(.text(self.action.rawValue))), HCLField("HTTP", HCLValue(.object(http))),
        ]
        if let token { fields.append(HCLField("JWT", token.value)) }
        return fields
    }
}

extension TokenRequirement {
    fileprivate var value: HCLValue {
        let providers = self.providers.map { provider in
            let claims = provider.claims.map { claim in
                HCLValue(
                    .object([
                        HCLField("Path", HCLValue(.list(claim.path.map { HCLValue(.text($0)) }))),
                        HCLField("Value", HCLValue(.text(claim.value))),
                    ]))
            }
            let name = HCLField("Name", HCLValue(.text(provider.name)))
            return HCLValue(
                .object(claims.isEmpty ? [name] : [name, HCLField("VerifyClaims", HCLValue(.list(claims)))]))
        }
        return HCLValue(.object([HCLField("Providers", HCLValue(.list(providers)))]))
    }
}

extension HeaderMatch {
    fileprivate var fields: [HCLField] {
        let value: HCLField =
            switch self.value {
            case .present: HCLField("Present", HCLValue(.bool(true)))
            case .exact(let text): HCLField("Exact", HCLValue(.text(text)))
            case .prefix(let text): HCLField("Prefix", HCLValue(.text(text)))
            case .suffix(let text): HCLField("Suffix", HCLValue(.text(text)))
            case .contains(let text): HCLField("Contains", HCLValue(.text(text)))
            case .regex(let text): HCLField("Regex", HCLValue(.text(text)))
            }
        var fields = [HCLField("Name", HCLValue(.text(self.name))), value]
        if self.ignoresCase { fields.append(HCLField("IgnoreCase", HCLValue(.bool(true)))) }
        if self.isInverted { fields.append(HCLField("Invert", HCLValue(.bool(true)))) }
        return fields
    }
}
