import HCL
import Pattern
import Registry

/// What one field of a config entry may contain, whatever the other fields say. It stands in the field's line:
/// `EntryField.integers("Port").checked(.port)`.
struct FieldRule: Sendable {
    /// What is wrong with the field of this name in an object. Nil if nothing is. The field may be missing.
    let problem: @Sendable (_ name: String, _ object: EntryFields) -> String?
    /// For the reference of the fields. "" if only the error tells.
    var words: String = ""

    static func that(_ problem: String, _ isRight: @escaping @Sendable (String, EntryFields) -> Bool) -> FieldRule {
        FieldRule(problem: { name, object in isRight(name, object) ? nil : problem }, words: problem)
    }

    static func required(_ problem: String) -> FieldRule {
        .that(problem) { name, object in object.value[name]?.isZero == false }
    }

    static let required = FieldRule.required("is required")

    /// The field is valid in Consul but would have no effect in Serai. Accepting it would be a false promise.
    static func notOffered(_ why: String) -> FieldRule {
        .that("not offered: \(why)") { name, object in object.value[name]?.isZero != false }
    }

    static let noReplacementByText = FieldRule.notOffered("what proxies are sent can't be replaced by text")
}

// MARK: - Numbers

extension FieldRule {
    /// A missing number counts as 0.
    static func range(_ allowed: ClosedRange<Int>, _ problem: String? = nil) -> FieldRule {
        .that(problem ?? "must be a number from \(allowed.lowerBound) to \(allowed.upperBound)") { name, object in
            allowed.contains(object.integer(name) ?? 0)
        }
    }

    static let notNegative = FieldRule.range(0...Int.max, "must not be negative")
    static let percentage = FieldRule.range(0...100, "must be a percentage")
    static let port = FieldRule.range(1...65_535, "must be a port from 1 to 65535")
    static let optionalPort = FieldRule.range(0...65_535, "must be a port from 1 to 65535")
}

// MARK: - Texts

extension FieldRule {
    /// A missing field passes. A field that is `always` shown is never missing.
    static func text(_ problem: @escaping @Sendable (String) -> String?) -> FieldRule {
        FieldRule { name, object in object.has(name) ? problem(object.text(name)) : nil }
    }

    /// An empty text passes.
    static func oneOf(_ choices: [String]) -> FieldRule {
        var rule: FieldRule = .text {
            $0.isEmpty || choices.contains($0) ? nil : "\(quote($0)) is none of \(choices.joined(separator: ", "))"
        }
        rule.words = choices.map { "`\($0)`" }.joined(separator: ", ")
        return rule
    }

    static let peerName: FieldRule = .text { (name: String) -> String? in
        if name == "*" { return "cannot use wildcard '*' in peer" }
        return Place.isPeerName(name)
            ? nil : "\(quote(name)) is not a valid peer name: write one DNS label in lower case"
    }

    static let absolutePath = FieldRule.text { $0.hasPrefix("/") ? nil : "must begin with '/'" }

    static let headerName = FieldRule.text { isHeaderName($0) ? nil : "\(quote($0)) is no header's name" }

    static let expression = FieldRule.text { text in
        do throws(PatternError) {
            _ = try Pattern(wholeText: text)
            return nil
        } catch {
            return "\(quote(text)) can't be read: \(error)"
        }
    }
}

// MARK: - Checking

extension EntryChecks {
    /// Applies the rules of all fields, in the API's order. Those of the fields within a missing object don't apply.
    mutating func rules(of shape: [EntryField], in object: EntryFields, at path: String = "") {
        for field in shape where self.problem == nil {
            for rule in field.rules { self.check(rule, field.name, of: object, at: path) }
            guard object.has(field.name) else { continue }
            switch field.shape {
            case .object(let inner): self.rules(of: inner, in: object.object(field.name), at: "\(path)\(field.name).")
            case .list(let inner):
                for (place, item) in object.list(field.name).enumerated() {
                    self.rules(of: inner, in: item, at: "\(path)\(field.name)[\(place)].")
                }
            case .map(let inner):
                for (key, item) in object.entries(field.name) {
                    self.rules(of: inner, in: item, at: "\(path)\(field.name)[\(quote(key))].")
                }
            case .text, .flag, .integer, .decimal, .duration, .signedDuration, .texts, .integers, .textMap, .anything,
                .settings:
                break
            }
        }
    }

    /// Call it for a rule that depends on other fields, or whose error has another path in Consul.
    mutating func check(_ rule: FieldRule, _ name: String, of object: EntryFields, at path: String = "") {
        if let problem = rule.problem(name, object) { self.demand(false, path + name, problem) }
    }
}
