import FoundationEssentials
import JSON
import KubeMapping
import NIOCore
import Units
import WebClient

/// Reaches the API server with the service account of this pod. Requests throw `KubeError` or `CancellationError`.
public struct KubeClient: Sendable {
    /// The largest response, and the largest event of a watch. etcd stores objects of at most 1.5 MiB.
    static let mostBytes: Int = 8 << 20

    private let base: String
    private let tokenFile: String
    private let web: Trusting<WebClient>

    /// - Parameter accountDirectory: has `token` and `ca.crt`.
    public init(base: String, accountDirectory: String) {
        self.base = base
        self.tokenFile = accountDirectory + "/token"
        self.web = Trusting(caFile: accountDirectory + "/ca.crt") { tls in
            var settings = WebClient.Settings()
            settings.tls = tls
            settings.connectTimeout = .seconds(3)
            return WebClient(settings: settings)
        }
    }

    public init(environment: [String: String] = ProcessInfo.processInfo.environment) throws(KubeError) {
        guard let host = environment["KUBERNETES_SERVICE_HOST"], !host.isEmpty else { throw .notInPod }
        self.init(
            base:
                "https://\(host.contains(":") ? "[\(host)]" : host):\(environment["KUBERNETES_SERVICE_PORT"] ?? "443")",
            accountDirectory: environment["SERAI_KUBERNETES_ACCOUNT_DIR"]
                ?? "/var/run/secrets/kubernetes.io/serviceaccount")
    }

    /// Nil if the API server says that the object does not exist. The 404 of a proxy is an error.
    public func get(_ path: String, timeout: TimeAmount = .seconds(10)) async throws -> JSONValue? {
        let object: JSONValue = try await self.send("GET", path, timeout: timeout, acceptsAbsence: true)
        return object.isNull ? nil : object
    }

    /// Fails with the status 409 if the object exists.
    @discardableResult
    public func create(_ collection: String, _ object: JSONValue, timeout: TimeAmount = .seconds(10)) async throws
        -> JSONValue
    {
        try await self.send("POST", collection, body: object, timeout: timeout)
    }

    /// Fails with the status 409 if `metadata.resourceVersion` is outdated.
    @discardableResult
    public func replace(_ path: String, _ object: JSONValue, timeout: TimeAmount = .seconds(10)) async throws
        -> JSONValue
    {
        try await self.send("PUT", path, body: object, timeout: timeout)
    }

    /// - Parameter patch: an array is a JSON patch (RFC 6902), and an object is a merge patch (RFC 7386).
    @discardableResult
    public func patch(_ path: String, _ patch: JSONValue, timeout: TimeAmount = .seconds(10)) async throws -> JSONValue
    {
        let kind: String = if case .array = patch { "json" } else { "merge" }
        return try await self.send("PATCH", path, body: patch, type: "application/\(kind)-patch+json", timeout: timeout)
    }

    /// Creates an Event that `kubectl describe` shows with the object.
    public func warn(
        of object: ObjectMeta, apiVersion: String = "v1", kind: String, reason: String, message: String
    ) async throws {
        let now: JSONValue = .string(RFC3339.format(second: Int(Date().timeIntervalSince1970)))
        let event: [String: JSONValue] = [
            "metadata": JSONValue(texts: ["generateName": object.name + "-"]),
            "involvedObject": JSONValue(texts: [
                "apiVersion": apiVersion, "kind": kind, "namespace": object.namespace, "name": object.name,
                "uid": object.uid,
            ]),
            "type": .string("Warning"), "reason": .string(reason), "message": .string(String(message.prefix(1000))),
            "source": JSONValue(texts: ["component": "serai"]), "count": JSONValue(integer: 1),
            "firstTimestamp": now, "lastTimestamp": now,
        ]
        try await self.create("/api/v1/namespaces/\(PercentEncoding.of(object.namespace))/events", JSONValue(event))
    }

    /// Waits out a 429 if the time allows it. The API server has not carried such a request out.
    func send(
        _ method: String, _ path: String, body: JSONValue? = nil, type: String = "application/json",
        timeout: TimeAmount, acceptsAbsence: Bool = false
    ) async throws -> JSONValue {
        let deadline: NIODeadline = .now() + timeout
        while true {
            let response: WebResponse = try await self.open(method, path, body, type, timeout: deadline - .now())
            let json: JSONValue = try await Self.read(response)
            guard let refusal = Self.refusal(response, json) else {
                guard case .object = json else { throw KubeError.unreadable("it is not a JSON object") }
                return json
            }
            if acceptsAbsence, refusal.status == 404, json["reason"].text == "NotFound" { return .null }
            guard refusal.status == 429, let pause = refusal.pause, .now() + TimeAmount(pause) + .seconds(1) < deadline
            else { throw refusal }
            try await Task.sleep(for: pause)
        }
    }

    func open(_ method: String, _ path: String, _ body: JSONValue?, _ type: String, timeout: TimeAmount) async throws
        -> WebResponse
    {
        do {
            var request = WebRequest(method, try WebURL(self.base + path))
            request.headers = HeaderFields([
                "Authorization": "Bearer " + (try await MountedFile.read(self.tokenFile)),
                "Accept": "application/json", "Content-Type": type, "User-Agent": "serai",
            ])
            request.body = ByteBuffer(bytes: body?.encoded() ?? [])
            request.timeout = timeout
            request.headTimeout = min(timeout, .seconds(20))
            return try await self.web.client().send(request)
        } catch {
            try Task.checkCancellation()
            throw KubeError.unanswered("\(error)")
        }
    }

    /// Null if the body is not JSON.
    static func read(_ response: WebResponse) async throws -> JSONValue {
        var bytes: [UInt8] = []
        do {
            for try await piece in response.body {
                piece.withUnsafeReadableBytes { bytes.append(contentsOf: $0) }
                if bytes.count > Self.mostBytes { break }
            }
        } catch {
            try Task.checkCancellation()
            throw KubeError.unanswered("\(error)")
        }
        guard bytes.count <= Self.mostBytes else { throw KubeError.tooLarge }
        return (try? JSONValue.parseWhole(bytes)) ?? .null
    }

    static func refusal(_ response: WebResponse, _ body: JSONValue) -> KubeError? {
        guard response.status.code >= 300 else { return nil }
        let seconds: Int? = response.headers.first(name: "Retry-After").flatMap { Int($0) }
        return KubeError(status: response.status.code, body: body, retryAfter: seconds)
    }
}
