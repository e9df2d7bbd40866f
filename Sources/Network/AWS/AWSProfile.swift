import Glibc
import TextFiles
import Units
import WebClient

/// One profile of the shared files `~/.aws/config` and `~/.aws/credentials`.
struct AWSProfile {
    private let name: String
    /// The keys of both files. Those of `credentials` win.
    private(set) var values: [String: String] = [:]
    /// The keys of the section `services` that the profile names.
    private var services: [String: String] = [:]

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
            let sections: [String] = plain + (file == "config" ? ["profile " + self.name] : [])
            self.values.merge(Self.values(in: text, sections: sections)) { $1 }
            if file == "config", let name = self.values["services"] {
                self.services = Self.values(in: text, sections: ["services " + name])
            }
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

    /// Where this profile has S3, if not at AWS (docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html).
    func endpointOfS3() throws(AWSError) -> WebURL? {
        guard let text = self.services["s3.endpoint_url"] ?? self.values["endpoint_url"] else { return nil }
        return try AWSSession.endpoint(text, from: "endpoint_url of the profile \(self.name)")
    }

    func region() throws(AWSError) -> String? {
        guard let text = self.values["region"] else { return nil }
        return try AWSSession.region(text, from: "the region of the profile")
    }

    /// The keys in these sections. One that is indented below a key without a value is named `OUTER.INNER`.
    private static func values(in text: String, sections: [String]) -> [String: String] {
        var (values, isInside): ([String: String], Bool) = ([:], false)
        var outer: (key: String, indent: Int)?
        for whole in text.split(whereSeparator: \.isNewline) {
            var line = whole.trimmed
            if line.hasPrefix("#") || line.hasPrefix(";") { continue }
            for mark in [" #", " ;", "\t#", "\t;"] {
                if let comment = line.firstRange(of: mark) { line = line[..<comment.lowerBound].trimmed }
            }
            if line.hasPrefix("["), line.hasSuffix("]") {
                let words = line.dropFirst().dropLast().filter { !"\"'".contains($0) }.split(
                    whereSeparator: \.isWhitespace)
                (isInside, outer) = (sections.contains(words.joined(separator: " ")), nil)
            } else if isInside, let sign = line.firstIndex(where: "=:".contains) {
                var value = line[sign...].dropFirst().trimmed
                if value.hasPrefix("\""), value.hasSuffix("\"") { value = String(value.dropFirst().dropLast()) }
                var key: String = line[..<sign].trimmed.asciiLowercased
                let indent: Int = whole.prefix(while: \.isWhitespace).count
                if let outer, indent > outer.indent {
                    key = "\(outer.key).\(key)"
                } else {
                    outer = value.isEmpty ? (key, indent) : nil
                }
                if !value.isEmpty { values[key] = value }
            }
        }
        return values
    }
}
