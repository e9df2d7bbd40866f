import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import NIOCore
import Registry
import Units

/// The routes for access control as a whole: its beginning, its replication, and questions about rights.
enum AccessHandlers {
    // MARK: - Bootstrap

    static func bootstrap(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let wish = try self.wantedSecret(request)
        let reset = await api.settings.bootstrapReset?.read()
        let bootstrap = AccessBootstrap(try api.server, try api.documents(for: request))
        let token: AccessToken
        do throws(ClusterError) {
            token = try await bootstrap.run(
                accessor: IDs.new(api, request), secret: wish.isEmpty ? randomUUID(api.surroundings) : wish,
                reset: reset, at: SystemClock.wallTime())
        } catch {
            throw APIError(error)
        }
        if reset != nil { await api.settings.bootstrapReset?.remove() }
        var names = AccessNames(try await api.view(.default).registry)
        let shown = ShownToken(token, &names)
        let secrets = try SecretView(api, isPlain: true)
        return .json(request, capacity: 512) { $0.accessToken(shown, secrets, isBootstrap: true) }
    }

    /// "" if the server shall choose the secret.
    private static func wantedSecret(_ request: APIRequest) throws(APIError) -> String {
        if request.body.readableBytes == 0 { return "" }
        let secret = try request.decode("Request decode failed: ") { json throws(JSONError) in
            try JSONFields(json, type: "structs.BootstrapRequest").string("BootstrapSecret")
        }
        if secret.isEmpty { return "" }
        do throws(AccessRecordError) { try ReservedID.check(secret, "SecretID") } catch {
            throw APIError(400, error.text)
        }
        return secret
    }

    // MARK: - Replication

    /// The route needs no token, so it does not name the cause of a failure.
    static func replication(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let primary: String? = api.cluster.primaryDatacenter
        let copy: CopyStatus? = primary == nil ? nil : api.datacenters?.copyStatus
        let failure: String? = copy.flatMap {
            $0.state == .current ? nil : "the copy is \($0.state): serai datacenter list shows why"
        }
        func time(millisecondsAgo age: UInt64?) -> String {
            age.map { RFC3339.format(second: (Int(SystemClock.wallTime() / 1_000_000) - Int($0)) / 1000) }
                ?? "0001-01-01T00:00:00Z"
        }
        return .json(request) { writer in
            writer.object { writer in
                writer.field("Enabled", copy != nil)
                writer.field("Running", copy != nil && copy?.state != .held)
                writer.field("SourceDatacenter", primary ?? "")
                writer.field("ReplicationType", copy == nil ? "" : "tokens")
                for name in ["ReplicatedIndex", "ReplicatedRoleIndex", "ReplicatedTokenIndex"] {
                    writer.key(text: name)
                    writer.number(copy?.index ?? 0)
                }
                writer.field("LastSuccess", time(millisecondsAgo: copy?.ageMs))
                writer.field("LastError", time(millisecondsAgo: failure == nil ? nil : 0))
                writer.field("LastErrorMessage", failure ?? "")
            }
        }
    }

    // MARK: - Questions

    private static let mostQuestions = 64

    private struct Asked {
        var resource: String
        var segment: String
        var access: String
        var isAllowed: Bool
    }

    /// Tells what the caller may do. Web interfaces hide by it what would be refused.
    static func authorize(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let what = "Failed to decode request body: "
        let questions = try request.decode(what) { json throws(JSONError) -> [JSONFields] in
            guard case .array(let elements) = json else {
                throw JSONError(
                    "json: cannot unmarshal \(json.kind) into Go value of type []structs.ACLAuthorizationRequest")
            }
            var questions: [JSONFields] = []
            for element in elements {
                questions.append(try JSONFields(element, type: "structs.ACLAuthorizationRequest"))
            }
            return questions
        }
        if questions.count > self.mostQuestions {
            throw APIError(400, "Refusing to process more than \(self.mostQuestions) authorizations at once")
        }
        var answers: [Asked] = []
        for question in questions { answers.append(try self.answer(question, request.caller)) }
        return .json(request, capacity: answers.count * 96) { writer in
            writer.array(answers) { writer, answer in
                writer.object { writer in
                    writer.field("Resource", answer.resource)
                    writer.optionalField("Segment", answer.segment)
                    writer.field("Access", answer.access)
                    writer.field("Allow", answer.isAllowed)
                }
            }
        }
    }

    private static func answer(_ fields: JSONFields, _ caller: Caller) throws(APIError) -> Asked {
        var (asked, question) = try self.question(fields)
        asked.isAllowed = caller.permits(question)
        return asked
    }

    /// Tells which rule of which policy decides, for the caller's own token or, with `AccessorID`, for another one.
    static func explain(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var accessor = ""
        let fields = try request.decode("Failed to decode request body: ") { json throws(JSONError) in
            let fields = try JSONFields(json, type: "structs.ACLExplainRequest")
            accessor = try fields.string("AccessorID")
            return fields
        }
        let question = try self.question(fields).question
        var rights = request.caller.rights
        if !accessor.isEmpty, accessor != request.caller.accessor {
            try request.require(.read(.acl))
            let registry = try await api.view(.default).registry
            guard let token = registry.accessToken(accessor).value else { throw .noObject("token") }
            rights = registry.accessRights(
                of: token, in: api.cluster.identity.datacenter, defaultPolicy: rights.defaultPolicy)
        }
        let explanation = rights.explain(question)
        return .json(request, capacity: 1024) { $0.explanation(explanation, rights.defaultPolicy) }
    }

    private static func question(_ fields: JSONFields) throws(APIError) -> (asked: Asked, question: AccessQuestion) {
        let asked: Asked
        do throws(JSONError) {
            asked = Asked(
                resource: try fields.string("Resource"), segment: try fields.string("Segment"),
                access: try fields.string("Access"), isAllowed: false)
        } catch {
            throw APIError(400, "Failed to decode request body: \(error.text)")
        }
        guard let resource = AccessResource(name: asked.resource) else {
            throw APIError(400, "Invalid ACL resource requested: \"\(asked.resource)\"")
        }
        guard let action = AccessAction(name: asked.access), action != .list || resource == .key else {
            throw APIError(400, "Invalid access level for \(resource.name) resource: \(asked.access)")
        }
        let scope: AccessQuestion.Scope = resource.isSingle ? .single : .named(ByteKey(asked.segment))
        return (asked, AccessQuestion(action, resource, scope))
    }

    // MARK: - What is missing

    static func removed(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        throw APIError(410, "This route belongs to the ACL system before Consul 1.4, which Consul has removed")
    }
}
