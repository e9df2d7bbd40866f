import Glibc
import TextFiles
import Units

/// One profile of the shared files `~/.aws/config` and `~/.aws/credentials`.
struct AWSProfile {
    private let name: String
    /// The keys of both files. Those of `credentials` win.
    private(set) var values: [String: String] = [:]

    /// A file that can't be opened counts as empty, because services often have a home folder that they may not enter.
    init(_ surroundings: Surroundings) async throws {
        let chosen = surroundings["AWS_PROFILE"] ?? surroundings["AWS_DEFAULT_PROFILE"]
        self.name = chosen ?? "default"
        for (variable, file) in [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")] {
            guard let path = surroundings[variable] ?? surroundings["HOME"].map({ "\($0)/.aws/\(file)" }),
                access(path, R_OK) == 0
            else { continue }
            let text = try await Surroundings.read(path)
            let plain = file == "credentials" || self.name == "default" ? [self.name] : []
            self.take(text, sections: plain + (file == "config" ? ["profile " + self.name] : []))
        }
        if chosen != nil, self.name != "default", self.values.isEmpty {
            throw AWSError("no file of AWS that the agent can read has the profile \(self.name)")
        }
    }

    /// Nil if the profile says nothing about credentials.
    func credentials() throws(AWSError) -> AWSCredentials? {
        let found = AWSCredentials(
            id: self.values["aws_access_key_id"], secret: self.values["aws_secret_access_key"],
            token: self.values["aws_session_token"])
        // With a role, the keys are only those of the user who assumes it.
        let others = ["role_arn"] + (found == nil ? ["sso_session", "sso_start_url", "credential_process"] : [])
        if let key = others.first(where: { self.values[$0] != nil }) {
            throw AWSError(
                "Serai can't use \(key) of the profile \(self.name): use keys or a role of the machine. retry_join can also run the aws command with exec="
            )
        }
        return found
    }

    private mutating func take(_ text: String, sections: [String]) {
        var isInside = false
        for whole in text.split(whereSeparator: \.isNewline) {
            var line = whole.trimmed
            for mark in [" #", " ;", "\t#", "\t;"] {
                if let comment = line.firstRange(of: mark) { line = line[..<comment.lowerBound].trimmed }
            }
            if line.hasPrefix("["), line.hasSuffix("]") {
                let words = line.dropFirst().dropLast().split(whereSeparator: \.isWhitespace)
                isInside = sections.contains(words.joined(separator: " "))
            } else if isInside, let sign = line.firstIndex(of: "=") {
                var value = line[sign...].dropFirst().trimmed
                if value.hasPrefix("\""), value.hasSuffix("\"") { value = String(value.dropFirst().dropLast()) }
                // A comment gives a key that begins with # or ;, which nobody asks for.
                if !value.isEmpty { self.values[line[..<sign].trimmed.asciiLowercased] = value }
            }
        }
    }
}
