import JSON
import NIOCore
import Units
import WebClient

/// The calls of one search to one service of AWS.
public struct AWSSession {
    public let url: WebURL
    /// Nil for a call that needs no signature.
    private let signer: AWSSigner?
    private let surroundings: Surroundings
    /// An error of the service must not repeat these texts. The error about a wrong signature contains the signed headers.
    var secrets: [Secret]
    private var calls = 0

    private static let callsMax = 200

    public init(url: WebURL, signer: AWSSigner?, surroundings: Surroundings) {
        self.url = url
        self.signer = signer
        self.surroundings = surroundings
        self.secrets = signer?.credentials.secrets ?? []
    }

    /// A call of EC2 or STS.
    public mutating func call(_ action: String, form: [(String, String)]) async throws -> XMLTexts {
        var request = WebRequest("POST", self.url)
        request.headers.add(name: "Content-Type", value: "application/x-www-form-urlencoded; charset=utf-8")
        // A space is a plus, as with AWS's libraries. Some imitations of AWS encode the form again to check its signature.
        let pairs = ([("Action", action)] + form).map { "\($0)=\(PercentEncoding.of($1).replacing("%20", with: "+"))" }
        request.body = ByteBuffer(string: pairs.joined(separator: "&"))
        guard let answer = XMLTexts(try await self.send(action, request)), answer.root == action + "Response" else {
            throw self.unreadable(action)
        }
        return answer
    }

    /// A call of ECS.
    public mutating func call(_ action: String, json: [String: JSONValue]) async throws -> [String: JSONValue] {
        var request = WebRequest("POST", self.url)
        request.headers.add(name: "Content-Type", value: "application/x-amz-json-1.1")
        request.headers.add(name: "X-Amz-Target", value: "AmazonEC2ContainerServiceV20141113." + action)
        request.body = ByteBuffer(bytes: JSONValue(json).encoded())
        let body = try await self.send(action, request)
        guard let answer = try? JSONValue.parseWhole(body), case .object = answer else { throw self.unreadable(action) }
        return answer.fields
    }

    private mutating func send(_ action: String, _ request: WebRequest) async throws -> [UInt8] {
        self.calls += 1
        guard self.calls <= Self.callsMax else {
            throw AWSError(
                "the search needs more than \(Self.callsMax) calls: tag only the servers, or set ecs_cluster and ecs_family"
            )
        }
        // A search begins again by itself. The call for credentials may be a part of a restore, which does not.
        if self.signer == nil {
            return try await PassingFailure.repeating { [self] in try await self.ask(action, request) }
        }
        do { return try await self.ask(action, request) } catch let passing as PassingFailure { throw passing.failure }
    }

    private func ask(_ action: String, _ request: WebRequest) async throws -> [UInt8] {
        var request = request
        self.signer?.sign(&request, at: self.surroundings.wallTime())
        let (status, body) = try await self.surroundings.ask(request)
        if status == 200 { return body }
        let said = Redaction.repeating(Self.complaint(body).joined(separator: ": "), hiding: self.secrets)
        let text: String = "\(action) at \(self.url.authority): status \(status)" + (said.isEmpty ? "" : ", \(said)")
        throw PassingFailure.marking(AWSError(text), status: status, code: Self.complaint(body).first)
    }

    /// The code and the message of an error, in the forms of EC2, STS, S3 and ECS.
    static func complaint(_ body: [UInt8]) -> [String] {
        if let xml = XMLTexts(body) {
            let places = ["Response/Errors/Error/", "ErrorResponse/Error/", "ErrorResponse/Errors/Error/", "Error/"]
            return places.flatMap { xml[$0 + "Code"] + xml[$0 + "Message"] }
        }
        let fields = (try? JSONValue.parse(body))?.fields ?? [:]
        return ["__type", "message", "Message"].compactMap { fields[$0]?.text }
    }

    private func unreadable(_ action: String) -> AWSError {
        AWSError("\(action) at \(self.url.authority): the response is not that of AWS; check the endpoint")
    }

    // MARK: - Addresses

    /// A region becomes a part of a host name.
    public static func region(_ text: String, from origin: String) throws(AWSError) -> String {
        let isName = text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }
        guard isName, (1...63).contains(text.count) else {
            throw AWSError("\(origin) must name a region such as eu-west-1")
        }
        return text
    }

    public static func endpoint(_ text: String, from origin: String) throws(AWSError) -> WebURL {
        let url = try Surroundings.url(text, from: origin)
        if url.target.contains("?") { throw AWSError("\(origin) must be a URL without a query") }
        return url
    }

    static func endpointOfEnvironment(_ service: String, _ surroundings: Surroundings) throws -> WebURL? {
        for name in ["AWS_ENDPOINT_URL_" + service.uppercased(), "AWS_ENDPOINT_URL"] {
            if let text = surroundings[name] { return try self.endpoint(text, from: name) }
        }
        return nil
    }

    /// The address of a service, unless a variable names another one.
    public static func endpoint(of service: String, in region: String, _ surroundings: Surroundings) throws -> WebURL {
        try self.endpointOfEnvironment(service, surroundings)
            ?? self.publicEndpoint(of: service, in: region, surroundings)
    }

    static func publicEndpoint(of service: String, in region: String, _ surroundings: Surroundings) throws -> WebURL {
        let hasIPv6 = surroundings.isTrue("AWS_USE_DUALSTACK_ENDPOINT")
        return try WebURL("https://" + AWSHosts.name(of: service, in: region, hasIPv6: hasIPv6))
    }
}

public enum AWSHosts {
    /// The public name of a service.
    public static func name(of service: String, in region: String, hasIPv6: Bool) -> String {
        let domains =
            region.hasPrefix("cn-")
            ? ("amazonaws.com.cn", "api.amazonwebservices.com.cn")
            : region.hasPrefix("eusc-") ? ("amazonaws.eu", "api.amazonwebservices.eu") : ("amazonaws.com", "api.aws")
        if service == "s3", hasIPv6 { return "s3.dualstack.\(region).\(domains.0)" }
        return "\(service).\(region).\(hasIPv6 ? domains.1 : domains.0)"
    }
}
