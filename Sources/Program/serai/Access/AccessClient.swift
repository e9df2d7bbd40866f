import APIClient
import Files
import JSON
import Terminal
import Units

/// Asks the API for tokens, policies and roles, and prints the answers as `-format` says.
public struct AccessClient {
    private let client: APIClient
    private let isJSON: Bool
    private let isLogin: Bool
    private let isDeletion: Bool

    /// - Parameters:
    ///   - sendsToken: false for a login, so that a lost file with an old token is no obstacle.
    ///   - isDeletion: true if a whole id that nothing has is no error. Scripts repeat deletions, as Consul allows.
    init(_ api: APIOptions, sendsToken: Bool = true, isDeletion: Bool = false) throws {
        self.isDeletion = isDeletion
        self.client = try api.client(sendsToken: sendsToken)
        self.isJSON = api.format == .json
        self.isLogin = !sendsToken
    }

    /// - Parameter failing: the beginning of the message if the agent refuses.
    func ask(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)] = [], body: AccessObject? = nil, failing: String
    ) async throws -> AgentReply {
        try self.demand(try await self.send(method, path, query: query, body: body), failing: failing)
    }

    func send(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)] = [], body: AccessObject? = nil
    ) async throws -> AgentReply {
        try await self.client.send(
            method, path, query: self.isJSON ? query + [("pretty", nil)] : query, body: try body?.body())
    }

    func demand(_ answer: AgentReply, failing: String) throws -> AgentReply {
        guard let refusal = answer.refusal else {
            answer.showWarning()
            return answer
        }
        let advice = Self.advice(refusal, hasToken: !(self.client.token ?? "").isEmpty, isLogin: self.isLogin)
        throw CommandFailure("\(APIClientError.refused(refusal, failing: failing))" + (advice.map { "\n" + $0 } ?? ""))
    }

    func object(_ path: String, failing: String) async throws -> AccessObject {
        AccessObject(try AccessObject.parse(try await self.ask(.GET, path, failing: failing)))
    }

    /// Returns the complete id of the object that the user named by an id, by its beginning or by its name.
    func id(_ kind: AccessKind, id: String?, name: String? = nil, failing: String? = nil) async throws -> String {
        let failing = failing ?? "Error determining \(kind.rawValue) ID"
        if kind == .token, id == "anonymous" { return "00000000-0000-0000-0000-000000000002" }
        if let id, id.utf8.count == 36 {
            if !self.isDeletion, try await self.lacks(kind.path(of: id)) {
                throw CommandFailure("\(failing): \(kind.missing(id))")
            }
            return id
        }
        let answer = try await self.ask(.GET, kind.listPath, failing: failing)
        let all = try AccessObject.parse(answer).elements.map(AccessObject.init(_:))
        do {
            if let id, !id.isEmpty { return try kind.id(beginning: id, of: all) }
            return try kind.id(named: name ?? "", of: all)
        } catch let failure as CommandFailure {
            throw CommandFailure("\(failing): \(failure.text)")
        }
    }

    /// True if the agent says that there is no such object. A deletion would succeed all the same. Other refusals are
    /// left to the request that follows.
    func lacks(_ path: String) async throws -> Bool {
        let answer = try await self.send(.GET, path)
        return answer.status == 404 || answer.refusal?.cause == .noSuchToken
    }

    /// - Parameter renames: true if a name beside the id is the new one. Otherwise both must mean the same object.
    func id(_ kind: AccessKind, _ object: ObjectOptions, renames: Bool = false) async throws -> String {
        if object.isEmpty { throw CommandFailure("Must specify either the -id or -name parameters") }
        let id: String = try await self.id(kind, id: object.id, name: object.name)
        guard !renames, object.id?.isEmpty == false, let name = object.name, !name.isEmpty else { return id }
        guard try await self.id(kind, id: nil, name: name) == id.lowercased() else {
            throw CommandFailure("Error! -id and -name don't mean the same \(kind.rawValue): use one of the two")
        }
        return id
    }

    func delete(_ kind: AccessKind, _ id: String) async throws {
        let isMissing: Bool = try await self.lacks(kind.path(of: id))
        _ = try await self.ask(
            .DELETE, kind.path(of: id), failing: "Error deleting \(kind.rawValue) \"\(APIClient.shortened(id))\"")
        if isMissing { return self.showNothingDeleted(kind.missing(id)) }
        self.showDone(
            "\(kind.rawValue.prefix(1).uppercased())\(kind.rawValue.dropFirst()) \"\(id)\" deleted successfully")
    }

    /// Links to policies or roles. The agent resolves names.
    func links(_ kind: AccessKind, ids: [String], names: [String]) async throws -> [AccessObject] {
        var links: [AccessObject] = []
        for id in ids {
            let failing = "Error resolving \(kind.rawValue) ID \(APIClient.shortened(id))"
            links.append(AccessObject(["ID": .string(try await self.id(kind, id: id, failing: failing))]))
        }
        return links + names.map { AccessObject(["Name": .string($0)]) }
    }

    func show(_ answer: AgentReply, _ text: (AccessObject) -> String) throws {
        if self.isJSON { return Output.line(answer.text) }
        Output.line(text(AccessObject(try AccessObject.parse(answer))))
    }

    /// An empty list prints nothing.
    func showAll(_ answer: AgentReply, _ text: ([AccessObject]) -> String) throws {
        if self.isJSON { return Output.line(answer.text) }
        let all = try AccessObject.parse(answer).elements.map(AccessObject.init(_:))
        if !all.isEmpty { Output.line(text(all)) }
    }

    /// The answer to a command that has no object to show.
    func showDone(_ text: String) { Output.line(self.isJSON ? "true" : text) }

    func showNothingDeleted(_ reason: String) {
        Output.error("Warning: Nothing was deleted. \(reason)")
        if self.isJSON { Output.line("true") }
    }

    /// Says what to do about a refusal. Nil when the agent's text says it all.
    public static func advice(_ refusal: AgentRefusal, hasToken: Bool, isLogin: Bool = false) -> String? {
        if refusal.cause == .accessControlIsOff {
            return "Access control is off. acl { enabled = true } in the configuration of every agent turns it on."
        }
        if isLogin {
            return refusal.cause == .permissionDenied
                ? "The credential is valid, but no binding rule of the auth method gives it permissions." : nil
        }
        if case .alreadyBootstrapped(let number) = refusal.cause {
            return "If the first token is lost: write \(number) to the file acl-bootstrap-reset in the data directory "
                + "of the server that you ask, then repeat this command."
        }
        if refusal.status == 403, !hasToken {
            return "No token was sent. -token-file or CONSUL_HTTP_TOKEN_FILE names a file that holds one."
        }
        if refusal.cause == .aclNotFound {
            return "The token that was sent is unknown or has expired, or what it asks for does not exist."
        }
        return nil
    }
}

enum AccessInput {
    /// The argument is `@file`, `-` for standard input, or the text itself, which others can see in the process list.
    static func text(_ argument: String, failing: String) throws -> String {
        do throws(FileFailure) {
            if argument == "-" { return try UserFiles.text(argument) }
            guard argument.hasPrefix("@") else { return argument }
            return try UserFiles.text(String(argument.dropFirst()))
        } catch {
            throw CommandFailure("\(failing): Failed to read file: \(error.text)")
        }
    }

    /// A secret has no spaces at its ends, but a file with a secret often ends with a new line.
    static func secret(_ argument: String, failing: String) throws -> String {
        try self.text(argument, failing: failing).trimmed
    }
}
