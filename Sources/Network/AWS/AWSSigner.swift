import Cryptography
import NIOCore
import Units
import WebClient

public struct AWSCredentials: Sendable, Equatable, CustomReflectable {
    let id: String
    let secret: Secret
    /// Only temporary credentials have one.
    let token: Secret?

    /// Nil unless there are an id and a secret.
    public init?(id: String?, secret: String?, token: String?) {
        guard let id, let secret, !id.isEmpty, !secret.isEmpty else { return nil }
        self.id = id
        self.secret = Secret(secret)
        self.token = token.flatMap { $0.isEmpty ? nil : Secret($0) }
    }

    /// These values must never appear in a log.
    var secrets: [Secret] { [Secret(self.id), self.secret, self.token ?? ""] }

    /// A printed value shows nothing.
    public var customMirror: Mirror { Mirror(self, children: [:]) }
}

/// Signature Version 4, for requests without repeated headers. A query must be sorted and encoded, with `=` after each name.
public struct AWSSigner: Sendable {
    let credentials: AWSCredentials
    let region: String
    let service: String

    public init(credentials: AWSCredentials, region: String, service: String) {
        self.credentials = credentials
        self.region = region
        self.service = service
    }

    /// Adds the headers of the signature. It covers all headers that the request has.
    func sign(_ request: inout WebRequest, at time: CivilTime) {
        let day = time.dateText.filter(\.isNumber)
        let moment = "\(day)T\(time.clockText.filter(\.isNumber))Z"
        request.headers.add(name: "Host", value: request.url.authority)
        request.headers.add(name: "X-Amz-Date", value: moment)
        if let token = self.credentials.token {
            request.headers.add(name: "X-Amz-Security-Token", value: token.exposed)
        }
        let isS3 = self.service == "s3"
        let bodyHash = Self.hex(SHA256.hash(request.body.readableBytesView).bytes)
        if isS3 { request.headers.add(name: "X-Amz-Content-Sha256", value: bodyHash) }
        let path = String(request.url.target.prefix { $0 != "?" })
        let query = String(request.url.target.dropFirst(path.count + 1))

        let headers = request.headers.all.map { (name: $0.name.asciiLowercased, value: $0.value) }
            .sorted { $0.name < $1.name }
        let names = headers.map(\.name).joined(separator: ";")
        let canonical: [String] = [
            request.method,
            // All services but S3 encode the path a second time.
            isS3 ? path : PercentEncoding.of(path, keeping: "/"), query,
            headers.map { "\($0.name):\($0.value)\n" }.joined(), names, bodyHash,
        ]
        let scope = [day, self.region, self.service, "aws4_request"]
        let signed: [String] = [
            "AWS4-HMAC-SHA256", moment, scope.joined(separator: "/"),
            Self.hex(SHA256.hash(canonical.joined(separator: "\n").utf8).bytes),
        ]
        // Each part of the scope derives the next key, and the last key signs.
        let signature = (scope + [signed.joined(separator: "\n")]).reduce(
            Array("AWS4\(self.credentials.secret.exposed)".utf8)
        ) {
            HMAC.code(for: Array($1.utf8), key: SecretBytes($0))
        }
        request.headers.add(
            name: "Authorization",
            value: "AWS4-HMAC-SHA256 Credential=\(self.credentials.id)/\(scope.joined(separator: "/")), "
                + "SignedHeaders=\(names), Signature=\(Self.hex(signature))")
    }

    private static func hex(_ bytes: [UInt8]) -> String {
        bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
