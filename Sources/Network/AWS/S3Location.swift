import Units
import WebClient

/// A folder in a bucket of S3, or of a store with the same API, and how to reach it.
public struct S3Location: Sendable, Equatable {
    public let bucket: String
    /// The folder, without a slash at either end; "" for the top of the bucket.
    public let folder: String
    /// The environment and the machine supply what is nil.
    public private(set) var region: String?
    public private(set) var endpoint: WebURL?
    public var credentials: AWSCredentials?
    /// True to put the bucket into the path, also where its name could be a part of the host's.
    public var forcesPathStyle = false
    public var encryption = Encryption.asBucket

    public enum Encryption: Sendable, Equatable {
        case asBucket
        case byS3
        /// Nil for the account's default key.
        case byKMS(key: String?)
    }

    /// Nil if no bucket can have this name. Old buckets and other stores allow capitals and `_`.
    public init?(bucket: String, folder: String) {
        let isName = bucket.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0)) }
        guard isName, (3...255).contains(bucket.count) else { return nil }
        self.bucket = bucket
        self.folder = folder.split(separator: "/").filter { $0 != "." }.joined(separator: "/")
    }

    /// Reads `s3://BUCKET/FOLDER`.
    public init?(url: String) {
        guard url.hasPrefix(Self.scheme) else { return nil }
        let rest = url.dropFirst(Self.scheme.count)
        let bucket = rest.prefix { $0 != "/" }
        self.init(bucket: String(bucket), folder: String(rest[bucket.endIndex...]))
    }

    public static let scheme = "s3://"

    public var url: String { Self.scheme + self.bucket + (self.folder.isEmpty ? "" : "/" + self.folder) }

    /// - Parameter origin: the key or flag that has this text, for the error.
    public mutating func set(region: String, from origin: String) throws(AWSError) {
        self.region = try AWSSession.region(region, from: origin)
    }

    /// An address without a scheme means https, as in AWS's libraries.
    public mutating func set(endpoint: String, from origin: String) throws(AWSError) {
        self.endpoint = try AWSSession.endpoint((endpoint.contains("://") ? "" : "https://") + endpoint, from: origin)
    }

    /// Takes over how another location is reached.
    public mutating func reach(like other: S3Location) {
        (self.region, self.endpoint) = (other.region, other.endpoint)
        (self.credentials, self.forcesPathStyle) = (other.credentials, other.forcesPathStyle)
    }

    /// The URL of the bucket at this service, with a slash at its end.
    public func address(at service: WebURL) -> WebURL {
        var url = service
        if !url.target.hasSuffix("/") { url.target += "/" }
        // A certificate for `*.HOST` covers only one more label.
        let isLabel = self.bucket.count <= 63 && self.bucket.allSatisfy { $0.isLowercase || $0.isNumber || $0 == "-" }
        if case .host(let host, let port) = url.place, isLabel, !self.forcesPathStyle, host.contains("."),
            IPAddress(host) == nil
        {
            url.place = .host("\(self.bucket).\(host)", port: port)
        } else {
            url.target += self.bucket + "/"
        }
        return url
    }
}
