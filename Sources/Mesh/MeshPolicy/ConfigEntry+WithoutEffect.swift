import HCL

extension ConfigEntry {
    /// The settings that are stored but never used, with a sentence for each. An error would break programs that write them, so
    /// the server and the command line show a warning.
    public var settingsWithoutEffect: [String] {
        var unused = UnusedSettings()
        switch self.kind {
        case .exportedServices: unused.exports(self.fields)
        case .proxyDefaults: unused.proxyDefaults(self.fields)
        case .serviceDefaults: unused.serviceDefaults(self.fields)
        case .mesh: unused.mesh(self.fields)
        case .serviceRouter: unused.router(self.fields)
        case .serviceResolver: unused.resolver(self.fields)
        case .jwtProvider: unused.tokenProvider(self.fields)
        case .apiGateway: unused.apiGateway(self.fields)
        case .httpRoute: unused.httpRoute(self.fields)
        case .ingressGateway: unused.ingress(self.fields)
        case .terminatingGateway: unused.terminating(self.fields)
        case .serviceIntentions:
            let names: [String] = [self.name] + self.fields.list("Sources").map { $0.text("Name") }
            unused.found += names.compactMap(Intention.doubt(aboutName:)).prefix(8)
        case .fileSystemCertificate, .inlineCertificate, .serviceSplitter, .tcpRoute: break
        }
        if [.serviceDefaults, .serviceRouter, .serviceSplitter, .serviceResolver].contains(self.kind) {
            unused.note(self.name == Intention.anyone, "the Name \"*\"", "an entry of this kind is for one service")
        }
        for path in self.unknownFields { unused.note(true, quote(path), "Serai does not know this field") }
        return unused.found + self.unusedRules.prefix(32)
    }
}

extension Intention {
    /// A warning for a name with a character that people don't see. A deny for it leaves the service that was meant allowed.
    public static func doubt(aboutName name: String) -> String? {
        let plain: String.UnicodeScalarView = .init(
            name.unicodeScalars.filter { !$0.properties.isWhitespace && !$0.properties.isDefaultIgnorableCodePoint })
        if plain.count == name.unicodeScalars.count { return nil }
        return
            "the name \(quote(name)) has a space or an invisible character: it does not match \(quote(String(plain)))"
    }
}

/// Collects the settings without effect of one entry.
struct UnusedSettings {
    var found: [String] = []

    mutating func note(_ isUnused: Bool, _ path: String, _ why: String) {
        if isUnused { self.found.append("\(path) has no effect: \(why)") }
    }

    /// Notes those of the fields that are set.
    mutating func note(_ names: [String], of fields: EntryFields, at path: String = "", _ why: String) {
        for name in names { self.note(fields.value[name]?.isBlank == false, path + name, why) }
    }
}
