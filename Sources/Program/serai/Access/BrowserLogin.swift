import APIClient
import FoundationEssentials
import Glibc
import NIOHTTP1
import Processes
import Terminal
import Units

/// `login -type=oidc`: a page of the identity provider asks who the person is, then sends the browser to this process with
/// a code, which a server exchanges for a token.
struct BrowserLogin {
    private let client: AccessClient
    private let form: AccessObject
    private let host: String
    private let port: Int

    /// As long as a server accepts the login.
    private static let deadline = Duration.seconds(600)

    /// - Parameters:
    ///   - form: the method and the description's details, for both requests to the API.
    ///   - address: where this process waits for the browser, as `host:port`.
    init(_ client: AccessClient, _ form: AccessObject, address: String) throws {
        self.client = client
        self.form = form
        guard let colon = address.lastIndex(of: ":"), let port = UInt16(address[address.index(after: colon)...]) else {
            throw CommandFailure("invalid value \"\(address)\" for flag -oidc-callback-listen-addr: write host:port")
        }
        let host = address[..<colon].drop { $0 == "[" }.prefix { $0 != "]" }
        self.host = host.isEmpty ? "localhost" : String(host)
        self.port = Int(port)
    }

    /// The new token.
    func run() async throws -> AccessObject {
        let listener = try await CallbackListener(host: self.host, port: self.port)
        do {
            let token = try await self.token(from: listener)
            await listener.stop()
            return token
        } catch {
            await listener.stop()
            throw error
        }
    }

    private func token(from listener: CallbackListener) async throws -> AccessObject {
        var form = self.form
        form["ClientNonce"] = UUID().uuidString + UUID().uuidString
        let host = self.host.contains(":") ? "[\(self.host)]" : self.host
        var first = form
        first["RedirectURI"] = "http://\(host):\(listener.port)\(CallbackListener.path)"
        let url = try await self.ask("auth-url", first)["AuthURL"]
        guard url.hasPrefix("https://") || url.hasPrefix("http://") else {
            throw CommandFailure("Error logging in: the agent has not sent the address of the identity provider")
        }
        Output.error("Complete the login in your browser:\n\n    \(url)\n")
        Self.openBrowser(url)
        let callback = try await Self.callback(of: listener, state: CallbackListener.field("state", in: url))
        return try await self.finish(callback, form)
    }

    private func finish(_ callback: CallbackListener.Callback, _ form: AccessObject) async throws -> AccessObject {
        do {
            if let failure = callback.failure {
                throw CommandFailure("Error logging in: the identity provider responds: \(failure)")
            }
            var form = form
            (form["State"], form["Code"]) = (callback.state, callback.code)
            let token = try await self.ask("callback", form)
            await callback.answer(
                .ok, "You are logged in", "The program in your terminal has your token. You can close this page.")
            return token
        } catch {
            await callback.answer(.forbidden, "The login has failed", "The program in your terminal says why.")
            throw error
        }
    }

    private func ask(_ half: String, _ form: AccessObject) async throws -> AccessObject {
        let answer = try await self.client.ask(
            .POST, "/v1/acl/oidc/\(half)", body: form, failing: "Error logging in")
        return AccessObject(try AccessObject.parse(answer))
    }

    // MARK: - Browser

    /// The browser's request that belongs to this login. Others are refused: any page can send the browser here.
    private static func callback(
        of listener: CallbackListener, state: String?
    ) async throws -> CallbackListener.Callback {
        try await withThrowingTaskGroup(of: CallbackListener.Callback?.self) { group in
            group.addTask {
                for await callback in listener.callbacks {
                    if state == nil || callback.state == state { return callback }
                    await callback.answer(
                        .badRequest, "This is another login",
                        "The program in your terminal waits for another login: use the address that it shows.")
                }
                return nil
            }
            group.addTask {
                try await Task.sleep(for: self.deadline)
                return nil
            }
            defer { group.cancelAll() }
            guard let callback = try await group.next() ?? nil else {
                throw CommandFailure(
                    "Error logging in: nobody has logged in within \(self.deadline.components.seconds / 60) minutes")
            }
            return callback
        }
    }

    /// Does nothing without a graphical desktop. The user has the address in the terminal, so a failure needs no message.
    private static func openBrowser(_ url: String) {
        let environment = ProcessInfo.processInfo.environment
        guard ["DISPLAY", "WAYLAND_DISPLAY", "BROWSER"].contains(where: { !(environment[$0] ?? "").isEmpty }) else {
            return
        }
        // The shell keeps the browser's messages out of the terminal. The address is an argument, not part of the script.
        let words = ["sh", "-c", "exec xdg-open \"$1\" >/dev/null 2>&1", "sh", url]
        _ = try? Program(words, output: .inherited).start()
    }
}
