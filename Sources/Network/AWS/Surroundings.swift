import Files
import FoundationEssentials
import Glibc
import NIOCore
import NIOPosix
import NIOSSL
import Sockets
import TextFiles
import Units
import WebClient

/// Everything that a call to AWS takes from this machine. Tests hand in their own.
public struct Surroundings: Sendable {
    public typealias Reply = (status: Int, body: [UInt8])
    /// `isLocal` is true for a metadata service. No proxy may see its credentials.
    public typealias Send = @Sendable (_ request: WebRequest, _ isLocal: Bool) async throws -> Reply

    private let variables: [String: String]
    private let send: Send
    /// Where ECS serves the path in `AWS_CONTAINER_CREDENTIALS_RELATIVE_URI`.
    let containerService: String
    /// The time for one answer of an item, with all its requests.
    public var timeLimit = Nanoseconds.seconds(30)
    public var wallTime: @Sendable () -> CivilTime = { CivilTime(secondsSince1970: time(nil)) }

    /// A page of 200 instances has about 2 MB.
    private static let replyMax = 16 << 20
    private static let fileMax = 1 << 20

    public init(variables: [String: String], containerService: String, send: @escaping Send) {
        self.variables = variables
        self.containerService = containerService
        self.send = send
    }

    public static func ofProcess() -> Surroundings {
        let variables = ProcessInfo.processInfo.environment
        let (local, remote) = (WebClient(), Self.client(variables))
        return Surroundings(variables: variables, containerService: "http://169.254.170.2") { request, isLocal in
            let response = try await (isLocal ? local : remote).send(request)
            return (response.status.code, Array(try await response.body.collect(upTo: Self.replyMax).readableBytesView))
        }
    }

    /// The client for callers that need the headers of an answer, or its body as a stream.
    var client: WebClient { Self.client(self.variables) }

    private static func client(_ variables: [String: String]) -> WebClient {
        var settings = WebClient.Settings()
        settings.proxies = .ofProcess
        if let file = variables["AWS_CA_BUNDLE"], !file.isEmpty { settings.tls.trustRoots = .file(file) }
        return WebClient(settings: settings)
    }

    /// Nil for a variable that is missing or empty.
    subscript(name: String) -> String? { self.variables[name].flatMap { $0.isEmpty ? nil : $0 } }

    func isTrue(_ name: String) -> Bool { self[name]?.asciiLowercased == "true" }

    /// Returns an answer of any status. Errors name only the host, because the path of a URL can be a secret.
    /// Unless the peer is local, the error may be a `PassingFailure`.
    func ask(_ request: WebRequest, isLocal: Bool = false) async throws -> Reply {
        var request = request
        request.timeout = isLocal ? .seconds(3) : .seconds(15)
        do {
            return try await self.send(request, isLocal)
        } catch let error as WebError {
            let failure: AWSError = .init("\(request.url.authority): \(Self.reason(error))")
            throw isLocal ? failure : PassingFailure.marking(failure, after: error)
        }
    }

    static func reason(_ error: WebError) -> String {
        switch error {
        case .unreachable(let cause), .insecure(let cause), .broken(let cause): SocketFailure.text(cause)
        case .proxy(let address, let cause): "the proxy \(address): \(self.reason(cause))"
        default: "\(error)"
        }
    }

    /// - Parameter origin: the key or variable that has this text. Errors name it instead of the text.
    static func url(_ text: String, from origin: String) throws(AWSError) -> WebURL {
        guard let url = try? WebURL(text), url.host != nil, url.user == nil else {
            throw AWSError("\(origin) must be a URL such as https://HOST, without a password")
        }
        return url
    }

    /// The text of a small file.
    static func read(_ path: String) async throws -> String {
        try await NIOThreadPool.singleton.runIfActive {
            do {
                return try PlainText.string(OpenFile(reading: path, waits: false).readToEnd(atMost: Self.fileMax))
            } catch let failure as FileFailure {
                throw AWSError(failure.code == EFBIG ? "\(path) has more than 1 MiB" : "\(path): \(failure.reason)")
            } catch {
                throw AWSError("\(path): \(error)")
            }
        }
    }
}
