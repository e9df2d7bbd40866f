import JSON
import TextFiles
import Units
import WebClient

/// Finds the region and the credentials that the settings do not name, in the places of AWS's own libraries. Nothing is kept:
/// calls are rare, and credentials change.
public struct AWSMachine {
    private let surroundings: Surroundings
    private let settings: String

    /// - Parameter settings: where the user may write credentials, for errors.
    public init(_ surroundings: Surroundings, settings: String) {
        self.surroundings = surroundings
        self.settings = settings
    }

    func regionOfEnvironment() throws -> String? {
        for name in ["AWS_REGION", "AWS_DEFAULT_REGION"] {
            if let text = self.surroundings[name] { return try AWSSession.region(text, from: name) }
        }
        return nil
    }

    /// The region of the machine comes before that of a profile, because go-discover knows only the former.
    /// - Parameter advice: how to name the region, for the error.
    public func region(advice: String) async throws -> String {
        if let region = try self.regionOfEnvironment() { return region }
        do {
            return try AWSSession.region(try await self.regionOfMetadata() ?? "", from: "the metadata service")
        } catch let error as AWSError {
            guard let region = try await AWSProfile(self.surroundings).region() else {
                throw AWSError("the region is unknown (\(error)): \(advice)")
            }
            return region
        }
    }

    private func regionOfMetadata() async throws -> String? {
        let name = "ECS_CONTAINER_METADATA_URI_V4"
        guard let base = self.surroundings[name] else {
            let service = try await InstanceMetadata(self.surroundings)
            return Self.fields(try await service.get("dynamic/instance-identity/document"))["region"]?.text
        }
        let task = try await self.surroundings.metadata(
            WebRequest("GET", try Surroundings.url(base + "/task", from: name)))
        // arn:aws:ecs:REGION:ACCOUNT:task/…
        let parts = Self.fields(task)["TaskARN"]?.text?.split(separator: ":", omittingEmptySubsequences: false)
        return parts?.dropFirst(3).first.map(String.init)
    }

    /// The first source that is set up decides. If it fails, the next one would act as somebody else.
    public func credentials(in region: String) async throws -> AWSCredentials {
        let variables = self.surroundings
        if let found = AWSCredentials(
            id: variables["AWS_ACCESS_KEY_ID"] ?? variables["AWS_ACCESS_KEY"],
            secret: variables["AWS_SECRET_ACCESS_KEY"] ?? variables["AWS_SECRET_KEY"],
            token: variables["AWS_SESSION_TOKEN"])
        {
            return found
        }
        if let found = try await self.ofWebIdentity(in: region) { return found }
        if let found = try await AWSProfile(self.surroundings).credentials() { return found }
        if let found = try await self.ofContainer() { return found }
        do {
            return try await self.ofInstance()
        } catch let error as AWSError {
            throw AWSError(
                "there are no credentials in \(self.settings), the environment or ~/.aws, and none of the instance's role: \(error)"
            )
        }
    }

    /// The role of a service account in Kubernetes.
    private func ofWebIdentity(in region: String) async throws -> AWSCredentials? {
        guard let file = self.surroundings["AWS_WEB_IDENTITY_TOKEN_FILE"] else { return nil }
        guard let role = self.surroundings["AWS_ROLE_ARN"] else {
            throw AWSError("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")
        }
        let token = try await Surroundings.read(file).trimmed
        var session = AWSSession(
            url: try AWSSession.endpoint(of: "sts", in: region, self.surroundings), signer: nil,
            surroundings: self.surroundings)
        session.secrets = [Secret(token)]
        let action = "AssumeRoleWithWebIdentity"
        let answer = try await session.call(
            action,
            form: [
                ("Version", "2011-06-15"), ("RoleArn", role), ("WebIdentityToken", token),
                ("RoleSessionName", self.surroundings["AWS_ROLE_SESSION_NAME"] ?? "serai"),
            ])
        let parts = ["AccessKeyId", "SecretAccessKey", "SessionToken"].map {
            answer["\(action)Response/\(action)Result/Credentials/\($0)"].first
        }
        return try Self.credentials(parts, from: "STS")
    }

    /// The role of a task in ECS, or of a pod in EKS.
    private func ofContainer() async throws -> AWSCredentials? {
        let (relative, full) = ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI")
        let url: WebURL
        if let path = self.surroundings[relative] {
            guard path.hasPrefix("/") else { throw AWSError("\(relative) must begin with /") }
            url = try Surroundings.url(self.surroundings.containerService + path, from: relative)
        } else if let text = self.surroundings[full] {
            url = try Surroundings.url(text, from: full)
            guard url.scheme == .https || AWSHosts.isOnThisMachine(url.host ?? "") else {
                throw AWSError(
                    "\(full) must begin with https://, unless it names loopback or the agent of ECS or EKS")
            }
        } else {
            return nil
        }
        var request = WebRequest("GET", url)
        var token = self.surroundings["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
        if let file = self.surroundings["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] {
            token = try await Surroundings.read(file).trimmed
        }
        if let token { request.headers.add(name: "Authorization", value: token) }
        return try Self.credentials(json: try await self.surroundings.metadata(request), from: url.authority)
    }

    private func ofInstance() async throws -> AWSCredentials {
        let service = try await InstanceMetadata(self.surroundings)
        let folder = "meta-data/iam/security-credentials/"
        let role = String(decoding: try await service.get(folder), as: UTF8.self).trimmed.prefix { !$0.isNewline }
        let answer = try await service.get(folder + PercentEncoding.of(role, keeping: "+=,@"))
        return try Self.credentials(json: answer, from: "the metadata service")
    }

    private static func fields(_ json: [UInt8]) -> [String: JSONValue] { (try? JSONValue.parse(json))?.fields ?? [:] }

    private static func credentials(json: [UInt8], from origin: String) throws -> AWSCredentials {
        let fields = self.fields(json)
        return try self.credentials(["AccessKeyId", "SecretAccessKey", "Token"].map { fields[$0]?.text }, from: origin)
    }

    private static func credentials(_ parts: [String?], from origin: String) throws -> AWSCredentials {
        guard let found = AWSCredentials(id: parts[0], secret: parts[1], token: parts[2]) else {
            throw AWSError("the response of \(origin) has no credentials")
        }
        return found
    }
}

extension AWSHosts {
    /// True if credentials may come from this host without TLS.
    public static func isOnThisMachine(_ host: String) -> Bool {
        guard let address = IPAddress(host) else { return host == "localhost" }
        let known = ["::1", "169.254.170.2", "169.254.170.23", "fd00:ec2::23"]
        return address.bytes.count == 4 && address.bytes[0] == 127 || known.contains { IPAddress($0) == address }
    }
}
