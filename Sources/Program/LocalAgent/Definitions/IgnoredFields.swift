import APIModel
import HealthChecks
import JSON
import Units

/// Finds the fields of a registration over the API that have no effect. A released version accepted any
/// `ExpectedStatus` and `ExpectedBody`, so an unusable one is left out instead of refused.
public struct IgnoredFields {
    /// The registration without unusable expectations.
    public private(set) var remainder: JSONValue = .null
    public private(set) var warnings: [String] = []

    public init(in json: JSONValue, _ part: RegistrationPart) {
        let remainder: JSONValue = self.clean(json, isOnlyStored: false)
        self.remainder = remainder
        part.findUnread(in: remainder, &self.warnings)
    }

    /// - Parameter isOnlyStored: true for a `Definition` in the catalog, which no agent runs.
    private mutating func clean(_ json: JSONValue, isOnlyStored: Bool) -> JSONValue {
        if case .array(let items) = json { return .array(items.map { self.clean($0, isOnlyStored: isOnlyStored) }) }
        guard case .object(let written) = json else { return json }
        let isHTTP: Bool = (JSONFields(written, snake: true)["HTTP"] ?? .string("")) != .string("")
        var kept: [JSONValue.Field] = []
        for var field in written {
            let name: String = field.name.asciiLowercased.filter { $0 != "_" }
            switch name {
            case "check", "checks", "connect", "sidecarservice", "definition":
                field.value = self.clean(field.value, isOnlyStored: name == "definition")
            case "expectedstatus", "expectedbody":
                if let flaw = Self.flaw(of: field, isHTTP: isHTTP, isOnlyStored: isOnlyStored) {
                    self.warnings.append("\(field.name.prefix(64)) has no effect: \(flaw)")
                    continue
                }
            default: break
            }
            kept.append(field)
        }
        return .object(kept)
    }

    private static func flaw(of field: JSONValue.Field, isHTTP: Bool, isOnlyStored: Bool) -> String? {
        guard let check = try? DefinitionDecoder.check(.object([field])) else { return "it must be a text" }
        if isOnlyStored || check.expectedStatus.isEmpty && check.expectedBody.isEmpty { return nil }
        if !isHTTP { return "it is only for HTTP checks" }
        if check.expectedBody.utf8.count > CheckDefinition.expectedBodyBytesMax {
            return "it can have at most \(CheckDefinition.expectedBodyBytesMax) bytes"
        }
        return HTTPExpectation(statuses: check.expectedStatus, text: "") == nil
            ? "it must be statuses and ranges such as 200,300-399" : nil
    }
}
