import Cryptography
import NIOCore
import Units
import WebClient

/// The objects in one folder of a bucket. Credentials can expire, so make a new value for each job.
public struct S3Folder: Sendable {
    /// Returns the pieces of an object one by one, and nil at the end.
    public typealias Pieces = @Sendable () async throws -> ByteBuffer?

    private let location: S3Location
    private let bucket: WebURL
    private let signer: AWSSigner
    private let surroundings: Surroundings
    private let client: WebClient

    /// An upload holds one part in memory. S3 demands at least 5 MiB of each part but the last. R2 also demands that they are
    /// equal (developers.cloudflare.com/r2/objects/multipart-objects).
    private static let partBytes = 8 << 20
    /// Each page has 1,000 objects.
    private static let pagesMax = 100
    private static let answerMax = 4 << 20
    private static let unknownUpload: String = "NoSuchUpload"
    private static let restartsMax: Int = 10

    /// Finds the region and the credentials that the location does not name.
    public init(_ location: S3Location, _ surroundings: Surroundings = .ofProcess()) async throws {
        let machine = AWSMachine(surroundings, settings: "the configuration")
        let needsProfile: Bool = location.endpoint == nil || location.region == nil
        let profile: AWSProfile? =
            needsProfile ? try await AWSProfile(surroundings) : try? await AWSProfile(surroundings)
        let ignoresEndpoints: Bool =
            (surroundings["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"] ?? profile?.values["ignore_configured_endpoint_urls"])?
            .asciiLowercased == "true"
        var (location, custom): (S3Location, WebURL?) = (location, location.endpoint)
        if custom == nil, !ignoresEndpoints {
            custom = try AWSSession.endpointOfEnvironment("s3", surroundings) ?? profile?.endpointOfS3()
        }
        if profile?.values["s3.addressing_style"] == "path" { location.forcesPathStyle = true }
        let region =
            if let region = try location.region ?? machine.regionOfEnvironment() ?? profile?.region() {
                region
            } else if custom != nil {
                // The machine's region means nothing at other stores. They accept this one, unless they were given a region.
                "us-east-1"
            } else {
                try await machine.region(advice: "set s3_region or AWS_REGION")
            }
        let credentials =
            if let given = location.credentials { given } else { try await machine.credentials(in: region) }
        self.location = location
        self.bucket = location.address(at: try custom ?? AWSSession.publicEndpoint(of: "s3", in: region, surroundings))
        self.signer = AWSSigner(credentials: credentials, region: region, service: "s3")
        self.surroundings = surroundings
        self.client = surroundings.client
    }

    // MARK: - Reading

    /// The objects whose names begin so. Those in subfolders are left out.
    public func list(beginning: String) async throws -> [(name: String, bytes: Int)] {
        let (action, folder) = ("ListObjectsV2", self.key(""))
        var found: [(name: String, bytes: Int)] = []
        var query = ["list-type": "2", "prefix": folder + beginning]
        for _ in 0..<Self.pagesMax {
            let page = try await self.document(action, "ListBucketResult", self.request("GET", nil, query))
            let (keys, sizes) = (page["ListBucketResult/Contents/Key"], page["ListBucketResult/Contents/Size"])
            guard keys.count == sizes.count else { throw self.unreadable(action) }
            for (key, size) in zip(keys, sizes) where key.hasPrefix(folder + beginning) {
                let name = String(key.dropFirst(folder.count))
                if !name.contains("/") { found.append((name, Int(size) ?? 0)) }
            }
            guard page["ListBucketResult/IsTruncated"] == ["true"] else { return found }
            guard let next = page["ListBucketResult/NextContinuationToken"].first else { throw self.unreadable(action) }
            query["continuation-token"] = next
        }
        throw self.failure(action, "the list has more than \(Self.pagesMax) pages")
    }

    /// A download that is cut off or falls silent goes on where it was.
    /// - Parameter bytes: how large the object may be. The time limit depends on it.
    public func read(_ name: String, upTo bytes: Int) async throws -> Pieces {
        var request = self.request("GET", name)
        request.headTimeout = Self.timeLimit(for: 0)
        request.timeout = Self.timeLimit(for: bytes)
        let first: WebResponse = try await self.send("GetObject", request)
        let download: Download = .init(first.body)
        // A store that sends a few bytes each time must not hold the job forever.
        let end: NIODeadline = .now() + Self.timeLimit(for: bytes) * Self.restartsMax
        return { [request, tag = first.headers.first(name: "ETag")] in
            while true {
                do {
                    let piece = try await download.next()
                    if download.count > bytes { throw WebError.tooLong(bytes) }
                    return piece
                } catch let error as WebError {
                    guard PassingFailure.isPassing(error), let tag, download.restarts < Self.restartsMax,
                        NIODeadline.now() < end
                    else {
                        throw self.failure("GetObject", error)
                    }
                    download.restart(with: try await self.rest(of: request, after: download.count, tag: tag))
                }
            }
        }
    }

    /// RFC 9110 §14.2. The tag makes sure that the object is still the same.
    private func rest(of request: WebRequest, after count: Int, tag: String) async throws -> WebBody {
        var request: WebRequest = request
        request.headers.add(name: "Range", value: "bytes=\(count)-")
        request.headers.add(name: "If-Match", value: tag)
        let response: WebResponse = try await self.send("GetObject", request)
        guard count == 0 || response.headers.first(name: "Content-Range")?.hasPrefix("bytes \(count)-") == true else {
            throw self.failure("GetObject", "the store has closed the connection, and can't send the rest alone")
        }
        return response.body
    }

    // MARK: - Writing

    /// The object appears whole or not at all.
    public func write(_ name: String, _ pieces: Pieces) async throws {
        var rest: ByteBuffer = .init()
        var part = try await Self.part(of: pieces, after: &rest)
        if part.readableBytes < Self.partBytes {
            _ = try await self.send("PutObject", self.creating(self.request("PUT", name, body: part)))
            return
        }
        let (action, root) = ("CreateMultipartUpload", "InitiateMultipartUploadResult")
        let begun = try await self.document(action, root, self.creating(self.request("POST", name, ["uploads": ""])))
        guard let upload = begun[root + "/UploadId"].first else { throw self.unreadable(action) }
        do {
            var parts: [String] = []
            while part.readableBytes > 0 {
                let number = "\(parts.count + 1)"
                let request = self.request("PUT", name, ["partNumber": number, "uploadId": upload], body: part)
                guard let tag = try await self.send("UploadPart", request).headers.first(name: "ETag"),
                    !tag.contains(where: "<&".contains)
                else { throw self.unreadable("UploadPart") }
                parts.append("<Part><PartNumber>\(number)</PartNumber><ETag>\(tag)</ETag></Part>")
                part = try await Self.part(of: pieces, after: &rest)
            }
            let list = ByteBuffer(string: "<CompleteMultipartUpload>\(parts.joined())</CompleteMultipartUpload>")
            var request = self.request("POST", name, ["uploadId": upload], body: list)
            request.timeout = .minutes(5)
            do {
                _ = try await self.document("CompleteMultipartUpload", "CompleteMultipartUploadResult", request)
            } catch let error as AWSError where error.code == Self.unknownUpload {
                // An earlier attempt may have completed it, and only its answer was lost.
                guard try await self.list(beginning: name).contains(where: { $0.name == name }) else { throw error }
            }
        } catch let failure {
            do {
                _ = try await self.send("AbortMultipartUpload", self.request("DELETE", name, ["uploadId": upload]))
            } catch {
                if (error as? AWSError)?.code == Self.unknownUpload { throw failure }
                throw AWSError("\(failure). The parts of this upload may stay in the bucket, and cost money: \(error)")
            }
            throw failure
        }
    }

    public func remove(_ name: String) async throws {
        _ = try await self.send("DeleteObject", self.request("DELETE", name))
    }

    /// A part is shorter than `partBytes` only at the end.
    /// - Parameter rest: the bytes of the last piece that did not fit into the part before.
    private static func part(of pieces: Pieces, after rest: inout ByteBuffer) async throws -> ByteBuffer {
        var all: ByteBuffer = exchange(&rest, with: ByteBuffer())
        while all.readableBytes < Self.partBytes, var piece = try await pieces() { all.writeBuffer(&piece) }
        guard let part = all.readSlice(length: Self.partBytes) else { return all }
        rest = ByteBuffer(bytes: all.readableBytesView)
        return part
    }

    private func creating(_ request: WebRequest) -> WebRequest {
        var request = request
        let header = "X-Amz-Server-Side-Encryption"
        switch self.location.encryption {
        case .asBucket: break
        case .byS3: request.headers.add(name: header, value: "AES256")
        case .byKMS(let key):
            request.headers.add(name: header, value: "aws:kms")
            if let key { request.headers.add(name: header + "-Aws-Kms-Key-Id", value: key) }
        }
        return request
    }

    // MARK: - Requests

    private func key(_ name: String) -> String {
        self.location.folder.isEmpty ? name : "\(self.location.folder)/\(name)"
    }

    /// 20 s, and one more for each 128 KiB.
    private static func timeLimit(for bytes: Int) -> TimeAmount { .seconds(20 + Int64(bytes >> 17)) }

    /// - Parameter name: nil for the bucket itself.
    private func request(
        _ method: String, _ name: String?, _ query: [String: String] = [:], body: ByteBuffer = ByteBuffer()
    ) -> WebRequest {
        var url = self.bucket
        if let name {
            url.target += PercentEncoding.of(self.key(name), keeping: "/")
        } else if url.target != "/" {
            url.target.removeLast()
        }
        let pairs = query.sorted { $0.key < $1.key }.map { "\($0.key)=\(PercentEncoding.of($0.value))" }
        if !pairs.isEmpty { url.target += "?" + pairs.joined(separator: "&") }
        var request = WebRequest(method, url)
        request.body = body
        if body.readableBytes > 0 {
            request.headers.add(name: "Content-Type", value: "application/octet-stream")
            // A bucket with Object Lock refuses an upload without it.
            request.headers.add(name: "Content-MD5", value: Base64.encode(body.withUnsafeReadableBytes(MD5.hash)))
        }
        request.timeout = Self.timeLimit(for: body.readableBytes)
        return request
    }

    /// Throws unless the status is a success.
    private func send(_ action: String, _ request: WebRequest) async throws -> WebResponse {
        try await PassingFailure.repeating { try await self.sendOnce(action, request) }
    }

    private func sendOnce(_ action: String, _ request: WebRequest) async throws -> WebResponse {
        var request = request
        self.signer.sign(&request, at: self.surroundings.wallTime())
        let response: WebResponse
        do { response = try await self.client.send(request) } catch let error as WebError {
            throw PassingFailure.marking(self.failure(action, error), after: error)
        }
        if (200..<300).contains(response.status.code) { return response }
        let body = (try? await response.body.collect(upTo: 1 << 16)).map { Array($0.readableBytesView) } ?? []
        var words = ["status \(response.status.code)"] + AWSSession.complaint(body)
        if let region = response.headers.first(name: "X-Amz-Bucket-Region"), region != self.signer.region {
            words.append("the bucket's region is \(region), not \(self.signer.region)")
        }
        throw PassingFailure.marking(
            self.failure(action, words.joined(separator: ": ")), status: response.status.code,
            code: AWSSession.complaint(body).first, retryAfter: response.headers.first(name: "Retry-After"))
    }

    /// S3 may report an error with the status 200, if it has begun to answer before.
    private func document(_ action: String, _ root: String, _ request: WebRequest) async throws -> XMLTexts {
        try await PassingFailure.repeating { try await self.documentOnce(action, root, request) }
    }

    private func documentOnce(_ action: String, _ root: String, _ request: WebRequest) async throws -> XMLTexts {
        let response = try await self.sendOnce(action, request)
        let body: [UInt8]
        do {
            body = Array(try await response.body.collect(upTo: Self.answerMax).readableBytesView)
        } catch let error as WebError {
            throw PassingFailure.marking(self.failure(action, error), after: error)
        }
        if let document = XMLTexts(body), document.root == root { return document }
        let words = AWSSession.complaint(body)
        if words.isEmpty { throw self.unreadable(action) }
        throw PassingFailure.marking(
            self.failure(action, words.joined(separator: ": ")), status: 200, code: words.first)
    }

    private func failure(_ action: String, _ text: String) -> AWSError {
        let said = Redaction.repeating(text, hiding: self.signer.credentials.secrets)
        return AWSError("\(action) at \(self.bucket.authority): \(said)")
    }

    private func failure(_ action: String, _ error: WebError) -> AWSError {
        switch error {
        case .unanswered, .cutOff: self.failure(action, "the store has closed the connection")
        default: self.failure(action, Surroundings.reason(error))
        }
    }

    private func unreadable(_ action: String) -> AWSError {
        self.failure(action, "the response is not that of S3; check the endpoint")
    }
}

/// Unchecked: one task reads the pieces, one after another.
private final class Download: @unchecked Sendable {
    private var pieces: WebBody.AsyncIterator
    /// The restarts since the last byte.
    private(set) var restarts: Int = 0
    /// The bytes so far.
    private(set) var count = 0

    private static let longestSilence: Nanoseconds = .seconds(20)

    init(_ body: WebBody) { self.pieces = body.makeAsyncIterator() }

    func restart(with rest: WebBody) { (self.pieces, self.restarts) = (rest.makeAsyncIterator(), self.restarts + 1) }

    func next() async throws -> ByteBuffer? {
        let piece: ByteBuffer? = try await withThrowingTaskGroup(of: ByteBuffer?.self) { group in
            group.addTask { try await self.pieces.next() }
            group.addTask {
                try await Task.sleep(nanoseconds: Download.longestSilence.rawValue)
                throw WebError.timedOut
            }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
        if let piece, piece.readableBytes > 0 { self.restarts = 0 }
        self.count += piece?.readableBytes ?? 0
        return piece
    }
}
