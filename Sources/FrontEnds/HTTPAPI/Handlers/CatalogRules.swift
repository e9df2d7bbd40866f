import ClusterAPI
import Protocol

/// Errors that are detected before a command reaches the log, in registrations and in transactions. The texts are Consul's, if it has the rule.
enum CatalogRules {
    static func problem(of node: LogNode) -> String? {
        if node.name.isEmpty { return "Must provide node" }
        if !OwnNodeRule.isPlain(address: node.address) {
            return "Invalid node address: it begins with a dash, or has a space or a control character"
        }
        return node.id.isEmpty ? nil : self.problem(ofUUID: node.id).map { "Bad node ID: " + $0 }
    }

    static func problem(of service: LogService) -> String? {
        if service.name.isEmpty, !service.id.isEmpty { return "Must provide service name with ID" }
        return ["0.0.0.0", "::", "[::]"].contains(service.address) ? "Invalid service address" : nil
    }

    /// A UUID has 32 hexadecimal digits and four dashes. This accepts the same texts as Consul's Go package.
    private static func problem(ofUUID text: String) -> String? {
        if text.utf8.count != 36 { return "uuid string is wrong length" }
        let digits = text.unicodeScalars.filter { $0 != "-" }
        if let wrong = digits.first(where: { !$0.isASCII || !$0.properties.isASCIIHexDigit }) {
            return IDs.hexProblem(wrong)
        }
        return digits.count == 32 ? nil : "uuid is improperly formatted"
    }
}
