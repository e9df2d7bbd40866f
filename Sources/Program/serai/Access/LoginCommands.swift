import APIClient
import ArgumentParser
import Files
import JSON
import Terminal
import Units

struct LoginCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "login", abstract: "Exchanges a credential of an auth method for an ACL token",
        discussion: "Writes the token's SecretID into the sink file, which only you can read. logout revokes the token."
    )
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("method"), help: "The auth method.") var method: String?
    @Option(name: .customLong("type"), help: "oidc to log in with a browser; not needed for other types.") var type:
        String?
    @Option(
        name: .customLong("bearer-token-file"),
        help: .init("File with the JWT, or with the token of a Kubernetes service account.", valueName: "file"))
    var credential: String?
    @Option(
        name: .customLong("oidc-callback-listen-addr"),
        help: .init(
            "With -type=oidc: where this command waits for the browser; localhost:8550 by default.",
            valueName: "host:port"))
    var address = "localhost:8550"
    @Option(name: .customLong("token-sink-file"), help: .init("File that gets the new token.", valueName: "file"))
    var sink: String?
    @Option(
        name: .customLong("meta"),
        help: .init("Appears in the token's description; repeatable.", valueName: "key=value"))
    var meta: [String] = []

    func run() async throws {
        guard let method, !method.isEmpty else { throw CommandFailure("Missing required '-method' flag") }
        guard let sink, !sink.isEmpty else { throw CommandFailure("Missing required '-token-sink-file' flag") }
        let client = try AccessClient(self.api, sendsToken: false)
        let form = AccessObject(["AuthMethod": .string(method), "Meta": JSONValue(try self.pairs())])
        let token =
            self.type == "oidc"
            ? try await BrowserLogin(client, form, address: self.address).run() : try await self.login(client, form)
        do throws(FileFailure) {
            try UserFiles.replace(sink, with: Array(token["SecretID"].utf8))
        } catch {
            throw CommandFailure("Error writing token to file sink: \(error.text)")
        }
        self.api.showAllDone()
    }

    private func login(_ client: AccessClient, _ form: AccessObject) async throws -> AccessObject {
        guard let path = self.credential, !path.isEmpty else {
            throw CommandFailure("Missing required '-bearer-token-file' flag")
        }
        var form = form
        do throws(FileFailure) {
            form["BearerToken"] = try UserFiles.text(path).trimmed
        } catch {
            throw CommandFailure(error.text)
        }
        if form["BearerToken"].isEmpty { throw CommandFailure("No bearer token found in \(path)") }
        let answer = try await client.ask(.POST, "/v1/acl/login", body: form, failing: "Error logging in")
        return AccessObject(try AccessObject.parse(answer))
    }

    private func pairs() throws -> [String: JSONValue] {
        var pairs: [String: JSONValue] = [:]
        for pair in self.meta {
            guard let sign = pair.firstIndex(of: "=") else {
                throw CommandFailure("invalid value \"\(pair)\" for flag -meta: expected key=value")
            }
            pairs[String(pair[..<sign])] = .string(String(pair[pair.index(after: sign)...]))
        }
        return pairs
    }
}

struct LogoutCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "logout", abstract: "Revokes a token that was created by login",
        discussion: "-token-file names the file that login has written.")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let client = try AccessClient(self.api)
        _ = try await client.ask(.POST, "/v1/acl/logout", failing: "Error destroying token")
        self.api.showAllDone()
    }
}
