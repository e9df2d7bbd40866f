import APIClient
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLTemplatedPolicy: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "templated-policy", abstract: "Shows the templated policies for services, nodes and others",
        subcommands: [ACLTemplatedPolicyList.self, ACLTemplatedPolicyPreview.self, ACLTemplatedPolicyRead.self])
}

private enum TemplatePath {
    static let all = "/v1/acl/templated-policies"

    /// The name has a slash, which stays as it is.
    static func of(_ name: String, _ verb: String) -> String {
        "/v1/acl/templated-policy/\(verb)/" + PercentEncoding.of(name, keeping: "/")
    }
}

struct ACLTemplatedPolicyList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists all templates")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .GET, TemplatePath.all, failing: "Failed to retrieve the templated policies list")
        try client.show(answer) { $0.fields.keys.sorted().joined(separator: "\n") }
    }
}

struct ACLTemplatedPolicyRead: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "read", abstract: "Shows what a template is for and how to use it")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "The template's name, such as builtin/service.") var name: String?
    @Flag(name: .customLong("meta"), help: "Show its rules and the schema of its variables too.") var meta = false

    func run() async throws {
        guard let name, !name.isEmpty else { throw CommandFailure("Must specify the -name parameter") }
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .GET, TemplatePath.of(name, "name"), failing: "Error reading templated policy \"\(name)\"")
        try client.show(answer) { AccessPage.template($0, meta: self.meta) }
    }
}

struct ACLTemplatedPolicyPreview: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "preview", abstract: "Shows the rules that a template gives")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "The template's name, such as builtin/service.") var name: String?
    @Option(name: .customLong("var"), help: "A variable of the template: name:value.") var variables: [String] = []
    @Option(
        name: .customLong("file"),
        help: .init("A file of JSON or HCL with template and variables; - is standard input.", valueName: "file"))
    var file: String?
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let template = try self.template()
        let name = template["TemplateName"]
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .POST, TemplatePath.of(name, "preview"), body: AccessObject(template.fields["TemplateVariables"] ?? .null),
            failing: "Failed to generate the templated policy \"\(name)\"")
        try client.show(answer) { AccessPage.policy($0, meta: self.shown.meta) }
    }

    private func template() throws -> AccessObject {
        switch (self.name, self.file) {
        case (let name?, nil): return try TemplateFile.policy(name, variables: self.variables)
        case (nil, let file?):
            let found = try TemplateFile.read(file)
            guard found.count == 1 else {
                throw CommandFailure("\(file) has \(found.count) templated policies; a preview takes one")
            }
            return found[0]
        case (nil, nil), (.some, .some):
            throw CommandFailure("Must specify either the -name or -file parameter")
        }
    }
}
