import HCL
import Units

// What a `service-router` and a `service-splitter` may contain. `RouterEntry`, `RouteMatch`, `RouteAction` and `SplitterEntry` read
// them. The error texts are Consul's, if it has one.

extension ConfigEntry.Kind {
    private static let headerTest =
        EntryField.text("Name").always + EntryField.flags("Present")
        + EntryField.text("Exact", "Prefix", "Suffix", "Regex") + EntryField.flags("Invert")

    private static let routeMatch = EntryField.object(
        "Match",
        EntryField.object(
            "HTTP", EntryField.text("PathExact", "PathPrefix", "PathRegex"), EntryField.flags("CaseInsensitive"),
            EntryField.list("Header", headerTest),
            EntryField.list(
                "QueryParam", EntryField.text("Name").always, EntryField.flags("Present"),
                EntryField.text("Exact", "Regex")),
            EntryField.texts("Methods")
        ).keptEmpty
    ).keptEmpty

    private static let routeDestination = EntryField.object(
        "Destination", EntryField.text("Service", "ServiceSubset", "PrefixRewrite"),
        EntryField.signedDurations("RequestTimeout", "IdleTimeout").shownAsText,
        EntryField.integers("NumRetries").keptZero,
        EntryField.flags("RetryOnConnectFailure"), EntryField.texts("RetryOn"),
        EntryField.integerList("RetryOnStatusCodes"), headerChanges("RequestHeaders"), headerChanges("ResponseHeaders")
    ).keptEmpty

    static let routerFields = EntryField.list("Routes", routeMatch, routeDestination).always

    static let splitterFields = EntryField.list(
        "Splits", [EntryField("Weight", .decimal, isAlwaysShown: true)], EntryField.text("Service", "ServiceSubset"),
        headerChanges("RequestHeaders"), headerChanges("ResponseHeaders"))

    static func headerChanges(_ name: String) -> [EntryField] {
        EntryField.object(name, EntryField.textMap("Add"), EntryField.textMap("Set"), EntryField.texts("Remove"))
    }

    /// Methods are stored in upper case.
    static func completedRouter(_ fields: [HCLField]) -> [HCLField] {
        fields.changing("Routes") { routes in
            routes.forEachItem { route in
                route.changing("Match") { match in
                    match.changing("HTTP") { http in
                        http.changing("Methods") { methods in
                            methods.forEachItem { method in
                                guard case .text(let text) = method.content else { return method }
                                return HCLValue(.text(text.uppercased()))
                            }
                        }
                    }
                }
            }
        }
    }

    /// Weights are stored in hundredths of a percent.
    static func completedSplitter(_ fields: [HCLField]) -> [HCLField] {
        fields.changing("Splits") { splits in
            splits.forEachItem { split in
                let weight = SplitWeight(percent: EntryFields(split).decimal("Weight"))
                let isWhole = weight.hundredthsOfPercent.isMultiple(of: 100)
                return split.changing("Weight") { _ in
                    HCLValue(isWhole ? .integer(Int64(weight.hundredthsOfPercent / 100)) : .number(weight.percent))
                }
            }
        }
    }
}

extension [HCLField] {
    fileprivate func changing(_ name: String, _ change: (HCLValue) -> HCLValue) -> [HCLField] {
        self.map { $0.name == name ? HCLField($0.name, change($0.value)) : $0 }
    }
}

extension HCLValue {
    fileprivate func changing(_ name: String, _ change: (HCLValue) -> HCLValue) -> HCLValue {
        self.fields.map { HCLValue(.object($0.changing(name, change))) } ?? self
    }

    fileprivate func forEachItem(_ change: (HCLValue) -> HCLValue) -> HCLValue {
        if case .list(let items) = self.content { HCLValue(.list(items.map(change))) } else { self }
    }
}

// MARK: - Further checks

extension EntryChecks {
    private static let retryConditions = [
        "5xx", "gateway-error", "reset", "connect-failure", "envoy-ratelimited", "retriable-4xx", "refused-stream",
        "cancelled", "deadline-exceeded", "internal", "resource-exhausted", "unavailable",
    ]

    mutating func router(_ fields: EntryFields) {
        for (place, route) in fields.list("Routes").enumerated() {
            let at = "Route[\(place)]"
            self.requests(route.object("Match").object("HTTP"), at: at)
            self.destination(route, at: at)
        }
    }

    private mutating func requests(_ http: EntryFields, at route: String) {
        for name in ["PathExact", "PathPrefix"] where http.has(name) {
            let path = http.text(name)
            self.demand(path.hasPrefix("/"), "", "\(route) \(name) doesn't start with '/': \(quote(path))")
            self.demand(Self.isLine(path), "", "\(route) \(name) contains a control character")
        }
        self.demand(
            ["PathExact", "PathPrefix", "PathRegex"].filter { http.has($0) }.count <= 1, "",
            "\(route) should only contain at most one of PathExact, PathPrefix, or PathRegex")
        self.check(.expression, "PathRegex", of: http, at: route + " ")
        for (place, header) in http.list("Header").enumerated() {
            let at = "\(route) Header[\(place)]"
            self.test(header, ["Present", "Exact", "Prefix", "Suffix", "Regex"], at: at)
            let name = header.text("Name")
            // Envoy's own names, such as `:authority`, begin with a colon.
            self.demand(
                isHeaderName(name.hasPrefix(":") ? name.dropFirst() : name[...]), "",
                "\(at) \(quote(name)) is no header's name")
        }
        for (place, parameter) in http.list("QueryParam").enumerated() {
            self.test(parameter, ["Present", "Exact", "Regex"], at: "\(route) QueryParam[\(place)]")
        }
        var known: Set<String> = []
        for method in http.texts("Methods") {
            self.demand(
                Self.methods.contains(method), "", "\(route) Methods contains an invalid method \(quote(method))")
            self.demand(
                known.insert(method).inserted, "", "\(route) Methods contains \(quote(method)) more than once")
        }
    }

    private mutating func test(_ fields: EntryFields, _ kinds: [String], at path: String) {
        self.demand(fields.has("Name") && !fields.text("Name").isEmpty, "", "\(path) missing required Name field")
        let choices = kinds.dropLast().joined(separator: ", ")
        self.demand(
            kinds.filter { fields.has($0) }.count == 1, "",
            "\(path) should only contain one of \(choices), or \(kinds.last ?? "")")
        self.check(.expression, "Regex", of: fields, at: path + " ")
        for kind in ["Exact", "Prefix", "Suffix"] {
            self.demand(Self.isLine(fields.text(kind)), "", "\(path) \(kind) contains a control character")
        }
    }

    private mutating func destination(_ route: EntryFields, at path: String) {
        let (http, destination) = (route.object("Match").object("HTTP"), route.object("Destination"))
        self.demand(
            !destination.has("PrefixRewrite") || http.has("PathExact") || http.has("PathPrefix"), "",
            "\(path) cannot make use of PrefixRewrite without configuring either PathExact or PathPrefix")
        self.demand(
            Self.isLine(destination.text("PrefixRewrite")), "", "\(path) PrefixRewrite contains a control character")
        self.rewrite(destination.text("PrefixRewrite"), at: path + " PrefixRewrite")
        self.retries(destination, at: path + " ")
        self.headerChanges(destination, isHTTP: true, at: path + " ")
    }

    mutating func retries(_ fields: EntryFields, at path: String) {
        for condition in fields.texts("RetryOn") {
            self.demand(
                Self.retryConditions.contains(condition), "",
                "\(path)contains an invalid retry condition: \(quote(condition))")
        }
        for code in fields.integers("RetryOnStatusCodes") {
            self.demand(
                (100...599).contains(code), "", "\(path)RetryOnStatusCodes contains an invalid status code: \(code)")
        }
        self.demand(
            (0...Int(UInt32.max)).contains(fields.integer("NumRetries") ?? 0), "",
            "\(path)NumRetries must be a number from 0 to \(UInt32.max)")
    }

    /// The new beginning of a path. Services would refuse the requests that other texts make.
    mutating func rewrite(_ text: String, at path: String) {
        self.demand(text.isEmpty || text.hasPrefix("/"), path, "must begin with '/'")
        self.demand(!text.contains(" ") && !text.contains("#"), path, "write a space as %20, and '#' as %23")
    }

    mutating func line(_ text: String, at path: String) {
        self.demand(Self.isLine(text), path, "contains a control character")
    }

    /// Envoy rejects all routes of a listener if one contains such a character.
    private static func isLine(_ text: String) -> Bool { !text.utf8.contains { $0 < 0x20 || $0 == 0x7F } }

    // MARK: - Splitters

    mutating func splitter(_ fields: EntryFields) {
        let splits = fields.list("Splits")
        self.demand(!splits.isEmpty, "", "no splits configured")
        var known: Set<[String]> = []
        for split in splits {
            let service = split.has("Service") ? split.text("Service") : fields.text("Name")
            let subset = split.text("ServiceSubset")
            self.demand(
                known.insert([service.asciiLowercased, subset]).inserted, "",
                "split destination occurs more than once: "
                    + "service=\(quote(service)), subset=\(quote(subset)), namespace=\"\"")
        }
        let weights = splits.map { SplitWeight(percent: $0.decimal("Weight")).hundredthsOfPercent }
        let sum = weights.reduce(0, +)
        self.demand(sum == 10_000, "", "the sum of all split weights must be 100, not \(Self.sixDecimals(sum))")
        for (place, split) in splits.enumerated() {
            self.demand(weights[place] >= 0, "", "Splits[\(place)].Weight must not be negative")
            self.headerChanges(split, isHTTP: true, at: "Splits[\(place)].")
        }
    }

    /// A percentage in single precision with six decimals, like Go's `%f`.
    private static func sixDecimals(_ hundredths: Int) -> String {
        let millionths = Int((Double(Float(hundredths) / 100) * 1e6).rounded())
        let digits = String(millionths.magnitude % 1_000_000)
        let fraction = String(repeating: "0", count: 6 - digits.count) + digits
        return "\(millionths < 0 ? "-" : "")\(millionths.magnitude / 1_000_000).\(fraction)"
    }
}

// MARK: - Settings without effect

extension UnusedSettings {
    mutating func router(_ fields: EntryFields) {
        for (place, route) in fields.list("Routes").enumerated() {
            let match = route.object("Match").object("HTTP")
            self.note(
                match.has("CaseInsensitive") && !match.has("PathExact") && !match.has("PathPrefix"),
                "Routes[\(place)].Match.HTTP.CaseInsensitive",
                "it is for PathExact and PathPrefix. Begin an expression with (?i) instead")
            self.retries(route.object("Destination"), at: "Routes[\(place)].Destination.")
        }
    }

    mutating func retries(_ fields: EntryFields, at path: String) {
        guard fields.integerOrZero("NumRetries") == 0 else { return }
        self.note(["RetryOn", "RetryOnStatusCodes"], of: fields, at: path, "NumRetries is 0")
    }
}
