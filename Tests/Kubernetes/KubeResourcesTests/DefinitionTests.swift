import Foundation
import JSON
import KubeMapping
import KubeResources
import MeshPolicy
import Testing

/// Checks the schemas of the chart's CRDs. `SERAI_WRITE_DOCS=1` generates them again.
@Suite struct DefinitionTests {
    /// `TLSMinVersion` becomes `tlsMinVersion`.
    static func lowerCamelCase(_ name: String) -> String {
        let capitals = name.prefix(while: \.isUppercase).count
        let count = capitals > 1 && capitals < name.count ? capitals - 1 : capitals
        return name.prefix(count).lowercased() + name.dropFirst(count)
    }

    /// The API server would drop an unknown field, and a misspelt restriction must be refused instead.
    private func object(_ fields: [EntryField], more: [String: JSONValue] = [:]) -> JSONValue {
        var properties = more
        for field in fields { properties[Self.lowerCamelCase(field.name)] = self.schema(field.shape) }
        var schema: [String: JSONValue] = [
            "type": .string("object"), "x-kubernetes-preserve-unknown-fields": .bool(true),
        ]
        if !properties.isEmpty { schema["properties"] = JSONValue(properties) }
        return JSONValue(schema)
    }

    private func schema(_ shape: EntryShape) -> JSONValue {
        func type(_ name: String, _ more: [String: JSONValue] = [:]) -> JSONValue {
            JSONValue(more.merging(["type": .string(name)]) { $1 })
        }
        return switch shape {
        case .text: type("string")
        case .flag: type("boolean")
        case .integer: type("integer")
        case .decimal: type("number")
        case .duration, .signedDuration: JSONValue(["x-kubernetes-int-or-string": .bool(true)])
        case .texts: type("array", ["items": type("string")])
        case .integers: type("array", ["items": type("integer")])
        case .textMap: type("object", ["additionalProperties": type("string")])
        case .anything: JSONValue(["x-kubernetes-preserve-unknown-fields": .bool(true)])
        case .settings: self.object([])
        case .object(let fields): self.object(fields)
        case .list(let fields): type("array", ["items": self.object(fields)])
        case .map(let fields): type("object", ["additionalProperties": self.object(fields)])
        }
    }

    @Test func namesAreSpeltAsInConsulsResources() {
        let names = ["TLSMinVersion", "MutualTLSMode", "JWT", "HTTP", "SourceIP", "JSONFormat", "Name"]
        #expect(
            names.map(Self.lowerCamelCase) == [
                "tlsMinVersion", "mutualTLSMode", "jwt", "http", "sourceIP", "jsonFormat", "name",
            ])
        #expect(
            ResourceKind.allCases.map(\.plural) == [
                "meshes", "proxydefaults", "servicedefaults", "serviceresolvers", "servicesplitters", "servicerouters",
                "serviceintentions",
            ])
    }

    @Test func theSchemasAreMadeFromTheFields() throws {
        let lines = ResourceKind.allCases.map { kind in
            let fields = kind.entryKind.shape.filter { !["Kind", "Name", "Meta"].contains($0.name) }
            let destination = self.object([], more: ["name": self.schema(.text)])
            let definition = JSONValue([
                "kind": .string(kind.rawValue), "plural": .string(kind.plural),
                "entry": .string(kind.entryKind.rawValue),
                "spec": self.object(fields, more: kind == .serviceIntentions ? ["destination": destination] : [:]),
            ])
            return String(decoding: definition.encoded(), as: UTF8.self)
        }
        let wanted = "[\n" + lines.joined(separator: ",\n") + "\n]\n"
        // A shared build has only a link to docs.
        var root = URL(fileURLWithPath: #filePath)
        for _ in 0..<4 { root.deleteLastPathComponent() }
        let file = root.appendingPathComponent("docs").resolvingSymlinksInPath().deletingLastPathComponent()
            .appendingPathComponent("packaging/helm/resources.json")
        if ProcessInfo.processInfo.environment["SERAI_WRITE_DOCS"] != nil {
            return try wanted.write(to: file, atomically: true, encoding: .utf8)
        }
        let isCurrent = try String(contentsOf: file, encoding: .utf8) == wanted
        #expect(isCurrent, "\(file.path) lacks a change of the fields; SERAI_WRITE_DOCS=1 writes it anew")
    }
}
