import APIClient
import JSON
import Terminal
import Units

/// A token, policy or role as the API returns it. Fields that this program does not know stay, so that an update sends
/// them back.
public struct AccessObject: Equatable, Sendable {
    public var fields: [String: JSONValue]

    public init(_ fields: [String: JSONValue] = [:]) { self.fields = fields }

    public init(_ value: JSONValue) { self.fields = value.fields }

    /// The text of a field; "" if there is none.
    public subscript(name: String) -> String {
        get { self.fields[name]?.text ?? "" }
        set { self.fields[name] = .string(newValue) }
    }

    public func list(_ name: String) -> [AccessObject] {
        (self.fields[name]?.elements ?? []).map(AccessObject.init(_:))
    }

    public func texts(_ name: String) -> [String] { (self.fields[name]?.elements ?? []).compactMap(\.text) }

    /// Does nothing with nil, which stands for a flag that was not given.
    mutating func set(_ name: String, _ text: String?) {
        if let text { self[name] = text }
    }

    /// Returns the body of a request.
    func body() throws -> [UInt8] { try JSONText.body(self.fields) }

    static func parse(_ answer: AgentReply) throws -> JSONValue {
        do throws(JSONError) {
            return try JSONValue.parse(answer.body)
        } catch {
            throw CommandFailure("Error reading the agent's response: \(error.text)")
        }
    }
}

/// The objects that `serai acl` manages, with the words of their routes and messages.
public enum AccessKind: String {
    case token, policy, role
    case bindingRule = "binding rule"

    var path: String { "/v1/acl/" + (self == .bindingRule ? "binding-rule" : self.rawValue) }

    var listPath: String { self == .policy ? "/v1/acl/policies" : self.path + "s" }

    /// The field with the public id.
    var idField: String { self == .token ? "AccessorID" : "ID" }

    func path(of id: String) -> String { self.path + "/" + PercentEncoding.of(id) }

    /// What to try if no object has an id: "", or a further line.
    private var advice: String {
        guard self == .token else { return "" }
        return "\nIf this is a SecretID, write it into a file. Then \(Invocation.programName) acl token read -self "
            + "-token-file FILE shows its AccessorID."
    }

    func missing(_ id: String) -> String {
        "No \(self.rawValue) has the \(self.idField) \(APIClient.shortened(id))" + self.advice
    }

    /// Finds the only object whose id begins with `text`. The name of a built-in policy stands for its id.
    public func id(beginning text: String, of all: [AccessObject]) throws -> String {
        if self == .policy, text == "global-management" || text == "builtin/global-read-only" {
            return try self.id(named: text, of: all)
        }
        let found = all.map { $0[self.idField] }.filter { $0.lowercased().hasPrefix(text.lowercased()) }
        if found.count == 1 { return found[0] }
        if found.isEmpty {
            throw CommandFailure("No such \(self.rawValue) ID with prefix: \(APIClient.shortened(text))" + self.advice)
        }
        let shown = found.prefix(3).joined(separator: ", ") + (found.count > 3 ? ", …" : "")
        throw CommandFailure("\(found.count) \(self.rawValue) IDs begin with \(text): \(shown). Give more of the ID.")
    }

    /// Finds the object with exactly this name.
    public func id(named name: String, of all: [AccessObject]) throws -> String {
        if let found = all.first(where: { $0["Name"] == name }) { return found[self.idField] }
        let near = Help.nearest(name, of: all.map { $0["Name"] })
        throw CommandFailure(
            "No such \(self.rawValue) with name \(name)" + (near.map { "; did you mean \($0)?" } ?? ""))
    }
}
