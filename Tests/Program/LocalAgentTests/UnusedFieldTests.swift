import APIModel
import JSON
import LocalAgent
import Testing

@Suite struct UnusedFieldTests {
    private static let targets: [CheckType: String] = [
        .grpc: #""GRPC":"a:1""#, .http: #""HTTP":"http://a""#, .ttl: #""TTL":"1m""#, .tcp: #""TCP":"a:1""#,
        .udp: #""UDP":"a:1""#, .alias: #""AliasNode":"a","AliasService":"a""#, .script: #""Args":["a"]"#,
        .docker: #""Args":["a"],"DockerContainerID":"a""#, .h2ping: #""H2PING":"a:1""#, .osService: #""OSService":"a""#,
    ]
    /// The agent itself uses these with each type.
    private static let general = ["CheckID", "ID", "Name", "Notes", "ServiceID", "Status", "Token", "OutputMaxSize"]

    /// What the check runs. Nil if it is refused.
    private func work(_ check: CheckDefinition) -> String? {
        let settings = LocalAgentSettings(
            nodeName: "n", nodeUUID: "", datacenter: "", address: "", seed: 0, wallClock: { 0 })
        guard check.validate() == nil else { return nil }
        return try? String(reflecting: (check.polledPlan(settings), check.ttl, check.aliasNode, check.aliasService))
    }

    @Test(arguments: CheckType.allCases) func eachFieldOfACheckChangesItsWorkOrIsNamed(type: CheckType) throws {
        let base = try #require(Self.targets[type]) + ([.ttl, .alias].contains(type) ? "" : #","Interval":"5s""#)
        let plain = try DefinitionDecoder.check(JSONValue.parse("{\(base)}"))
        #expect(plain.types == [type] && plain.unusedFields.isEmpty && self.work(plain) != nil)
        for field in CheckDefinition.fields where !Self.general.contains(field.name) {
            let value =
                switch field.kind {
                case .flag: "true"
                case .count: "3"
                case .duration: #""7m""#
                case .texts: #"["b"]"#
                case .textsMap: #"{"b":["b"]}"#
                default: #""PUT""#
                }
            let check = try DefinitionDecoder.check(JSONValue.parse(#"{\#(base),"\#(field.name)":\#(value)}"#))
            guard check != plain, let work = self.work(check) else { continue }
            #expect(check.unusedFields.map(\.name) == (work == self.work(plain) ? [field.name] : []), "\(field.name)")
        }
    }

    @Test func eachFieldOfTheTablesIsKnownAndItsMisspellingIsNamed() {
        let tables = [
            (RegistrationPart.check, CheckDefinition.fields.flatMap { [$0.name, $0.key] }),
            (RegistrationPart.service, ServiceDefinition.fields.flatMap { [$0.name, $0.key] }),
        ]
        for (part, names) in tables {
            func warnings(_ name: String, _ values: String...) -> String {
                let fields = values.map { JSONValue.Field(name: name, value: .string($0)) }
                var found: [String] = []
                part.findUnread(in: .object(fields), &found)
                return found.joined()
            }
            for name in names {
                #expect(!warnings(name, "a").contains("no such field"), "\(name)")
                #expect(warnings(name, "a", "b").contains(name))
                #expect(warnings(name + "x", "a").contains(name + "x has no effect"))
                #expect(warnings(name + "x", "").isEmpty)
            }
        }
    }
}
