import TextFiles
import Units
import WebClient

/// A session with the metadata service of an EC2 instance.
struct InstanceMetadata {
    private let surroundings: Surroundings
    private let base: String
    /// Nil with version 1 of the service.
    private var token: String?

    private static let variable = "AWS_EC2_METADATA_SERVICE_ENDPOINT"

    /// Asks for a token, as version 2 demands. Like AWS's libraries, it goes on without one if that fails: the answer with
    /// the token does not reach a container behind a bridge, unless the instance allows it a second hop.
    init(_ surroundings: Surroundings) async throws {
        if surroundings.isTrue("AWS_EC2_METADATA_DISABLED") { throw AWSError("AWS_EC2_METADATA_DISABLED is set") }
        let hasIPv6 = surroundings[Self.variable + "_MODE"]?.asciiLowercased == "ipv6"
        var base = surroundings[Self.variable] ?? (hasIPv6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254")
        while base.hasSuffix("/") { base.removeLast() }
        self.surroundings = surroundings
        self.base = base + "/latest/"
        var request = WebRequest("PUT", try Surroundings.url(self.base + "api/token", from: Self.variable))
        request.headers.add(name: "X-aws-ec2-metadata-token-ttl-seconds", value: "60")
        do {
            self.token = String(decoding: try await surroundings.metadata(request), as: UTF8.self).trimmed
        } catch is AWSError where !surroundings.isTrue("AWS_EC2_METADATA_V1_DISABLED") {
            self.token = nil
        }
    }

    /// - Parameter path: below `/latest/`.
    func get(_ path: String) async throws -> [UInt8] {
        var request = WebRequest("GET", try Surroundings.url(self.base + path, from: Self.variable))
        if let token = self.token { request.headers.add(name: "X-aws-ec2-metadata-token", value: token) }
        do {
            return try await self.surroundings.metadata(request)
        } catch let error as AWSError where self.token == nil {
            throw AWSError("\(error), and no token for IMDSv2: a container on EC2 needs a hop limit of 2")
        }
    }
}

extension Surroundings {
    /// Asks a metadata service. Errors repeat nothing of its answer, which can contain credentials.
    func metadata(_ request: WebRequest) async throws -> [UInt8] {
        let (status, body) = try await self.ask(request, isLocal: true)
        guard status == 200 else { throw AWSError("\(request.url.authority): status \(status)") }
        return body
    }
}
