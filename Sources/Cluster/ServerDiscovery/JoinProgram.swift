import Processes
import Transport
import Units
import WebClient

/// The command of an item `exec=PROGRAM ARGUMENTS`. As with go-netaddrs and Nomad, no shell reads it, and the program prints
/// IP addresses with white space between them.
struct JoinProgram: Sendable {
    private let words: [String]
    private static let outputMax = 65_536

    /// The arguments are left out, because they may be secrets.
    var name: String { self.words.first ?? "" }

    /// White space separates the words. A word that begins with a quote ends at the next such quote. Other quotes are
    /// passed on as they are, so `[?tags.role=='server']` means the same as in Nomad.
    init(_ command: Substring) throws(DiscoveryError) {
        var words: [String] = []
        var rest = command.drop(while: \.isWhitespace)
        while let first = rest.first {
            if first == "\"" || first == "'" {
                rest.removeFirst()
                guard let end = rest.firstIndex(of: first) else {
                    throw DiscoveryError("word \(words.count + 1) after exec= lacks its closing quote")
                }
                words.append(String(rest[..<end]))
                rest = rest[end...].dropFirst()
                guard rest.first?.isWhitespace ?? true else {
                    throw DiscoveryError("word \(words.count) after exec= goes on after its closing quote")
                }
            } else {
                let word = rest.prefix { !$0.isWhitespace }
                words.append(String(word))
                rest = rest[word.endIndex...]
            }
            rest = rest.drop(while: \.isWhitespace)
        }
        guard let name = words.first, !name.isEmpty, !name.contains(where: { $0.isWhitespace || $0 == "=" }) else {
            throw DiscoveryError(
                "exec= must be followed by the name of a program without spaces or =, and then its arguments")
        }
        self.words = words
    }

    func run(within time: Nanoseconds) async throws -> [(host: String, port: Int?)] {
        var limits = RunLimits(timeout: time, outputMax: Self.outputMax)
        limits.killsBeyondOutputMax = true
        let outcome: Program.Outcome
        do throws(LaunchFailure) {
            outcome = try await Program(self.words, output: .readApart).run(limits)
        } catch {
            throw DiscoveryError("the program can't be started: \(error)")
        }
        func failure(_ what: String) -> DiscoveryError {
            let said = Redaction.repeating(outcome.errors.text, hiding: self.secrets)
            return DiscoveryError("the program \(what)" + (said.isEmpty ? "" : "; its standard error: \(said)"))
        }
        if outcome.output.total > Self.outputMax { throw failure("has printed more than 64 KiB") }
        guard let ending = outcome.ending else { throw failure("was killed after \(time)") }
        guard ending == .code(0) else { throw failure("has ended with \(ending.text)") }
        let printed = outcome.output.text.split(whereSeparator: \.isWhitespace)
        if printed.isEmpty { throw failure("has printed no address") }
        return try printed.enumerated().map { position, word in
            // The word is not repeated: a wrong command may print credentials.
            guard let address = Self.address(word) else {
                throw failure("must print only IP addresses, but word \(position + 1) is none")
            }
            return address
        }
    }

    /// What the program must not repeat: the values among its arguments. Short ones would match within other words.
    private var secrets: [Secret] {
        let arguments = self.words.dropFirst()
        let parts = arguments.flatMap { $0.split(whereSeparator: \.isWhitespace).map(String.init) }
        return (Array(arguments) + parts).flatMap { word -> [String] in
            let value = String(word.drop { $0 != "=" }.dropFirst())
            if word.hasPrefix("--") { return [value] }
            return [word.hasPrefix("-") ? String(word.dropFirst(2)) : word, value]
        }.filter { $0.utf8.count >= 6 }.map { Secret($0) }
    }

    /// An IP address, with or without a port. It may be in double quotes, as `jq` prints it.
    private static func address(_ word: Substring) -> (host: String, port: Int?)? {
        let text = String(word.hasPrefix("\"") && word.hasSuffix("\"") ? word.dropFirst().dropLast() : word)
        func isAddress(_ host: String) -> Bool { IPAddress(String(host.prefix { $0 != "%" })) != nil }
        if let address = try? PeerAddress(text), isAddress(address.host) { return (address.host, address.port) }
        return isAddress(text) ? (text, nil) : nil
    }
}
