import APIClient
import Glibc
import Processes
import Units

/// Why connections can't be redirected.
struct RedirectionFailure: Error {
    var text: String

    init(_ text: String) { self.text = text }
}

/// Checks the values that go into `RedirectionRules`, and gives the rules to nftables. In each check, `name` is the flag
/// or field that the value came from.
enum Redirection {
    static func port(_ port: Int, _ name: String) throws -> Int {
        guard (1...65_535).contains(port) else {
            throw RedirectionFailure("\(name) must be a port from 1 to 65535, not \(port)")
        }
        return port
    }

    static func user(_ text: String, _ name: String) throws -> UInt32 {
        if let id = UInt32(text) { return id }
        guard let entry = getpwnam(text) else { throw RedirectionFailure("\(name): there is no user \"\(text)\"") }
        return entry.pointee.pw_uid
    }

    static func address(_ text: String, _ name: String) throws -> String {
        guard case .v4? = IPAddress(text) else {
            throw RedirectionFailure("\(name) must be an IPv4 address, not \"\(text)\"")
        }
        return text
    }

    static func network(_ text: String, _ name: String) throws -> String {
        let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        let length = parts.count == 2 ? Int(parts[1]) ?? -1 : 32
        guard case .v4? = IPAddress(String(parts[0])), (0...32).contains(length) else {
            throw RedirectionFailure("\(name) must be an IPv4 network such as 10.0.0.0/8, not \"\(text)\"")
        }
        return "\(parts[0])/\(length)"
    }

    /// - Parameter namespace: the file of a network namespace. Nil for the one of this process.
    static func apply(_ rules: String, in namespace: String?) async throws {
        var words = ["nft", "--file", "-"]
        if let namespace { words = ["nsenter", "--net=\(namespace)"] + words }
        let outcome: Program.Outcome
        do throws(LaunchFailure) {
            outcome = try await Program(words, input: .bytes(Array(rules.utf8))).run(
                RunLimits(timeout: .seconds(30), waitsForOutput: true))
        } catch {
            let package = namespace == nil ? "nftables" : "util-linux"
            throw RedirectionFailure("nftables can't be started: \(error). Is the package \(package) installed?")
        }
        if outcome.ending == .code(0) { return }
        let said = outcome.output.text.trimmed
        // nsenter ends with 127 if it does not find the program.
        if outcome.ending == .code(127) {
            throw RedirectionFailure("nftables can't be started: \(said). Is the package nftables installed?")
        }
        let advice = geteuid() == 0 ? "" : ". This needs root or CAP_NET_ADMIN"
        throw RedirectionFailure("The rules can't be changed: \(said)\(advice)")
    }
}
