import ClusterAPI
import JSON
import Units

/// Keeps a token of Vault usable: it renews the token, and logs in again when that no longer helps. The token of a login
/// stays in this server's memory.
struct VaultSession: Sendable {
    let settings: VaultSettings
    private var token: Secret
    /// The seconds that the token had left at the last `connect`. Nil if it never ends.
    private(set) var lease: Int64?
    /// True if nothing here can keep the token from ending.
    private(set) var isEnding = false
    var refused: RefusedLogin?

    init(_ settings: VaultSettings) {
        self.settings = settings
        self.token = settings.token
    }

    /// Vault counts the refusals of a role, whatever its secret and the other settings are.
    func hasRole(of other: VaultSettings) -> Bool {
        guard self.settings.address == other.address, let own = self.settings.login, let login = other.login else {
            return false
        }
        return own.mount == login.mount && own.parameters["role_id"] == login.parameters["role_id"]
            && own.files["role_id"] == login.files["role_id"]
    }

    /// Returns a client whose token Vault has just accepted. Call it again within a third of `lease`.
    mutating func connect() async throws(ClusterError) -> VaultClient {
        var client = try await VaultClient(self.settings)
        client.token = self.token
        if !self.token.isEmpty {
            let found = try await client.send("auth/token/lookup-self", namespace: self.settings.namespace)
            if found.status != 403 || self.settings.login == nil {
                let isKept = try await self.renew(found.demandSuccess(), client)
                self.isEnding = self.settings.login == nil && !isKept
                if isKept || self.isEnding { return client }
            }
        }
        guard let login = self.settings.login else { return client }
        var parameters = login.parameters
        for (name, path) in login.files { parameters[name] = .string(try await VaultClient.credential(in: path)) }
        client.token = ""
        try self.refused?.demandTurn(for: parameters, at: SystemClock.now())
        let reply = try await client.send("auth/\(login.mount)/login", parameters, namespace: self.settings.namespace)
        if parameters["role_id"] != nil, [400, 403].contains(reply.status) {
            self.refused = RefusedLogin(parameters, reply.complaint, after: self.refused, at: SystemClock.now())
        } else if reply.status == 200 {
            self.refused = nil
        }
        self.token = Secret(try reply.demandText("auth", "client_token"))
        self.lease = reply["auth", "lease_duration"]?.integer.flatMap { $0 > 0 ? $0 : nil }
        client.token = self.token
        return client
    }

    /// Renews the token when a third of its time is over.
    /// - Returns: false if the token approaches its end all the same.
    private mutating func renew(_ found: VaultClient.Reply, _ client: VaultClient) async throws(ClusterError) -> Bool {
        let full = found["data", "creation_ttl"]?.integer ?? 0
        var left = found["data", "ttl"]?.integer ?? 0
        func isDue() -> Bool { left <= full - full / 3 }
        self.lease = full > 0 ? left : nil
        if full <= 0 { return true }
        guard found["data", "renewable"] == .bool(true) else { return self.settings.login != nil && !isDue() }
        guard isDue() else { return true }
        let renewed = try await client.send(
            "auth/token/renew-self", ["increment": .number("\(full)")], namespace: self.settings.namespace)
        // Near the token's maximum, Vault gives less time and only warns.
        if renewed.status != 403 { left = try renewed.demandSuccess()["auth", "lease_duration"]?.integer ?? left }
        self.lease = left
        return !isDue()
    }
}
