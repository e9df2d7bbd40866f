import AccessPolicy
import HTTPAPI
import JSON
import NIOCore
import Units

/// `/v1/acl/templated-polic…` (see Consul's API documentation, "Templated Policies"). The templates are part of the program.
enum AccessTemplateHandlers {
    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        .json(request, capacity: 4096) { writer in
            writer.object { writer in
                for template in AccessTemplate.allCases.sorted(by: { $0.name < $1.name }) {
                    writer.key(text: template.name)
                    writer.accessTemplate(template)
                }
            }
        }
    }

    static func read(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let template = try self.template(request)
        return .json(request, capacity: 1024) { $0.accessTemplate(template) }
    }

    /// The policy that a template makes for the variables in the body.
    static func preview(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let template = try self.template(request)
        var policy = AccessGrants.TemplatedPolicy(template: template.name)
        if request.body.readableBytes > 0 {
            policy.name = try request.decode("Failed to decode request body: ") { json throws(JSONError) in
                let fields = try JSONFields(json, type: "structs.ACLTemplatedPolicyVariables")
                try json.refuseSetFields(besides: ["Name"])
                return try fields.string("Name")
            }
        }
        do throws(AccessRecordError) { try policy.check() } catch { throw APIError(400, error.text) }
        var grants = AccessGrants()
        grants.templates = [policy]
        let generated = grants.generated.map { StoredAccessPolicy($0) }
        guard let shown = generated.first else { throw .noObject("templated policy") }
        return .json(request, capacity: 1024) { $0.accessPolicy(shown) }
    }

    private static func template(_ request: APIRequest) throws(APIError) -> AccessTemplate {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing templated policy Name") }
        guard let template = AccessTemplate(rawValue: name) else {
            throw APIError(400, "Invalid templated policy Name: \(name)")
        }
        return template
    }
}

extension JSONWriter {
    fileprivate mutating func accessTemplate(_ template: AccessTemplate) {
        // A JSON schema of the variables.
        let schema =
            #"{"type":"object","properties":{"name":{"type":"string","minLength":1}},"required":["name"]}"#
        self.object { writer in
            writer.field("TemplateName", template.name)
            writer.field("Schema", template.needsName ? schema : "")
            writer.field("Template", template.text)
            writer.field("Description", template.description)
        }
    }
}
