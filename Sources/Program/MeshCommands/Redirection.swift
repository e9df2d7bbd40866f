import APIClient
import Files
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
        let bits: Int = (IPAddress(String(parts[0]))?.bytes.count ?? 0) * 8
        let length = parts.count == 2 ? Int(parts[1]) ?? -1 : bits
        guard bits > 0, (0...bits).contains(length) else {
            throw RedirectionFailure("\(name) must be a network such as 10.0.0.0/8, not \"\(text)\"")
        }
        return "\(parts[0])/\(length)"
    }

    /// - Parameter namespace: the file of a network namespace. Nil for the one of this process.
    static func apply(_ rules: String, in namespace: String?) async throws {
        _ = try await self.run(rules, in: namespace, failure: "The rules can't be changed")
    }

    /// Throws unless the namespace has these rules. `nft` prints them in its own words, so this compares their number and ports.
    static func check(_ rules: RedirectionRules, in namespace: String) async throws {
        let listed: String = try await self.run(
            "list table inet \(RedirectionRules.table)\n", in: namespace, failure: "The rules are gone")
        func lines(_ text: some StringProtocol) -> [String] {
            text.split(separator: "\n").map { $0.trimmed }.filter { !$0.isEmpty }
        }
        let found: [String] = lines(listed)
        guard found.count == lines(rules.text.dropFirst(RedirectionRules.removal.count)).count,
            [rules.inboundPort, rules.outboundPort].allSatisfy({ port in
                found.contains { $0.hasSuffix("redirect to :\(port)") }
            })
        else { throw RedirectionFailure("The rules in the table \(RedirectionRules.table) were changed") }
    }

    /// - Parameter file: holds the commands, for a machine without a writable `/tmp`.
    /// - Returns: the output of `nft`.
    static func run(
        _ commands: String, in namespace: String?, via file: String? = nil, failure: String
    ) async throws -> String {
        if let file { try OpenFile.replace(file, by: Array(commands.utf8), via: file + ".new") }
        let input: Program.Input = file == nil ? .bytes(Array(commands.utf8)) : .nothing
        var words: [String] = ["nft", "--file", file ?? "-"]
        if let namespace { words = ["nsenter", "--net=\(namespace)"] + words }
        let outcome: Program.Outcome
        do throws(LaunchFailure) {
            outcome = try await Program(words, input: input).run(
                RunLimits(timeout: .seconds(30), waitsForOutput: true, outputMax: 1 << 18))
        } catch {
            let package = namespace == nil ? "nftables" : "util-linux"
            throw RedirectionFailure("nftables can't be started: \(error). Is the package \(package) installed?")
        }
        if outcome.ending == .code(0) { return outcome.output.text }
        let said = outcome.output.text.trimmed
        // nsenter ends with 127 if it does not find the program.
        if outcome.ending == .code(127) {
            throw RedirectionFailure("nftables can't be started: \(said). Is the package nftables installed?")
        }
        let advice = geteuid() == 0 ? "" : ". This needs root or CAP_NET_ADMIN"
        throw RedirectionFailure("\(failure): \(said)\(advice)")
    }
}
