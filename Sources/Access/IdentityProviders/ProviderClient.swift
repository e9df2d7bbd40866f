import Cryptography
import Gzip
import NIOCore
import NIOPosix
import NIOSSL
import Sockets
import Synchronization
import Units
import WebClient

public struct ProviderRequest: Sendable, Equatable {
    public var method = "GET"
    public var url: String
    public var headers: [String: String] = [:]
    public var body: [UInt8] = []
    /// Certificates in PEM that the server is checked with. "" for the system's.
    public var authorities = ""
    /// True only for requests without secrets. A redirect never changes the scheme.
    public var followsRedirects = false
}

public struct ProviderReply: Sendable, Equatable {
    public var status: Int
    public var body: [UInt8]

    public init(status: Int, body: [UInt8]) {
        self.status = status
        self.body = body
    }
}

/// Sends requests to identity providers, with limits for the time and the size of an answer.
public final class ProviderClient: Sendable {
    public typealias Send = @Sendable (ProviderRequest) async throws(IdentityError) -> ProviderReply

    /// The timeout for a whole exchange, redirects included.
    private static let timeout = TimeAmount.seconds(10)
    /// The size limit of a reply, before and after decompression. The keys of large providers have some 10 KB.
    private static let replyBytes = 1024 * 1024
    private static let mostClients = 256
    /// A thread of its own, from the first request on. On the shared event loops, the TLS handshakes of many logins would
    /// delay the messages of Raft.
    private static let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    /// Kubernetes has its keys only as a key set's own type (RFC 7517 §8.5), and others use types of their own. Firewalls
    /// refuse requests without `User-Agent`.
    private static let headers = HeaderFields([
        "Accept": "application/json, application/jwk-set+json, */*", "Accept-Encoding": "gzip", "User-Agent": "Serai",
    ])

    private struct Kind: Hashable {
        var authorities: String
        var followsRedirects: Bool
    }

    /// The clients are kept, because reading certificates takes longer than a request.
    private let clients = Mutex<[Kind: WebClient]>([:])

    func send(_ request: ProviderRequest) async throws(IdentityError) -> ProviderReply {
        let client = try self.client(Kind(authorities: request.authorities, followsRedirects: request.followsRedirects))
        do {
            var message = WebRequest(request.method, try WebURL(request.url))
            message.timeout = Self.timeout
            message.headers = Self.headers
            for (name, value) in request.headers.sorted(by: { $0.key < $1.key }) {
                message.headers.add(name: name, value: value)
            }
            message.body = ByteBuffer(bytes: request.body)
            let response = try await client.send(message)
            let body = Array(try await response.body.collect(upTo: Self.replyBytes).readableBytesView)
            return ProviderReply(
                status: response.status.code,
                body: try Self.decoded(body, response.headers.first(name: "Content-Encoding") ?? ""))
        } catch let error as IdentityError {
            throw error
        } catch {
            throw .provider(Self.reason(error))
        }
    }

    private static func reason(_ error: any Error) -> String {
        switch error as? WebError {
        case .unreachable(let cause)?, .insecure(let cause)?, .broken(let cause)?: SocketFailure.text(cause)
        case .proxy(let address, let cause)?: "the proxy \(address): \(self.reason(cause))"
        default: "\(error)"
        }
    }

    private func client(_ kind: Kind) throws(IdentityError) -> WebClient {
        if let known = self.clients.withLock({ $0[kind] }) { return known }
        var settings = WebClient.Settings()
        settings.followsRedirects = kind.followsRedirects
        settings.staysEncrypted = true
        settings.limits.headBytes = 64 * 1024
        settings.proxies = .ofProcess
        if !kind.authorities.isEmpty {
            let anchors: TrustAnchors
            do throws(CryptographyError) { anchors = try TrustAnchors(pem: kind.authorities) } catch {
                throw .settings("the CA certificate of the identity provider can't be read: \(error)")
            }
            settings.tls.trustRoots = .certificates([])
            settings.trust = { try anchors.check(server: $0) }
        }
        let client = WebClient(group: Self.group, settings: settings)
        self.clients.withLock { clients in
            if clients.count >= Self.mostClients { clients.removeAll() }
            clients[kind] = client
        }
        return client
    }

    /// Like Go's client, this ignores other codings than gzip: some stores write a character set there.
    public static func decoded(_ body: [UInt8], _ coding: String) throws(IdentityError) -> [UInt8] {
        guard ["gzip", "x-gzip"].contains(coding.asciiLowercased) else { return body }
        let damaged = IdentityError.provider("its response is damaged gzip")
        var (rest, plain) = (body, [UInt8]())
        // A file may consist of several members (RFC 1952 §2.2). Each costs a copy of the rest.
        for _ in 0..<16 where !rest.isEmpty {
            guard let reader = GzipReader() else { throw .busy }
            reader.feed(rest)
            while let piece = try? reader.next() {
                plain += piece
                if plain.count > Self.replyBytes { throw .provider(WebError.tooLong(Self.replyBytes).description) }
            }
            guard reader.isAtEnd else { throw damaged }
            rest = reader.rest
        }
        guard rest.isEmpty else { throw damaged }
        return plain
    }
}
