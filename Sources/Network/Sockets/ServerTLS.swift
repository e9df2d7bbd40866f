import Certificates
import Files
import Glibc
import NIOCore
import NIOSSL
import NIOTLS
import Synchronization
import TextFiles
import Units

/// The certificate of a listener and the clients that it accepts. The values come from `tls.https` or `tls.grpc`, or else
/// from `tls.defaults`.
public struct TLSListenerSettings: Sendable, Equatable {
    /// `tls_min_version`. Versions before 1.2 are not supported (RFC 8996).
    public enum Version: String, Sendable, CaseIterable {
        case tls12 = "TLSv1_2"
        case tls13 = "TLSv1_3"
    }

    /// Nil to use the node's certificate, which the cluster's CA has signed.
    public var identity: Identity?
    /// A PEM file with the CAs of accepted clients.
    public var authorityFile: String?
    /// A directory with such files.
    public var authorityFolder: String?
    /// True to accept only clients with a certificate from these CAs.
    public var verifiesClients = false
    public var minimumVersion = Version.tls12
    /// The protocols that the listener offers by ALPN, the preferred one first.
    public var applicationProtocols: [String] = ["h2", "http/1.1"]
    /// The maximum time for a handshake.
    public var handshakeTimeout = TimeAmount.seconds(5)

    public struct Identity: Sendable, Equatable {
        /// A PEM file with the listener's certificate, followed by its intermediate certificates.
        public var certificateFile: String
        /// An unencrypted PEM file.
        public var keyFile: String
    }

    public init() {}

    public init(certificateFile: String, keyFile: String) {
        self.identity = Identity(certificateFile: certificateFile, keyFile: keyFile)
    }
}

/// The reason why TLS can't be used. It contains the file and the problem, so that the user can correct it.
public enum ServerTLSError: Error, Sendable, Equatable, CustomStringConvertible {
    case unreadable(file: String, reason: String)
    case malformed(file: String, reason: String)
    /// `verify_incoming` is set without any CA.
    case noAuthorities
    case refused(reason: String)

    public var description: String {
        switch self {
        case .unreadable(let file, let reason): "\(Secret.shown(path: file)): can't be read: \(reason)"
        case .malformed(let file, let reason): "\(file): \(reason)"
        case .noAuthorities: "verify_incoming needs ca_file or ca_path with the CAs of the clients' certificates"
        case .refused(let reason): reason
        }
    }
}

/// A listener's TLS settings, which can be reloaded from their files. New connections use the new certificate, while
/// open ones keep theirs.
public final class ServerTLS: Sendable {
    private struct State {
        var settings: TLSListenerSettings
        var configuration: TLSConfiguration
        var context: NIOSSLContext
        /// The node's certificate in `context`. Nil when there is none, or when the settings specify another one.
        var ofNode: [UInt8]?
        /// The serial number of the mesh's certificate in `context`.
        var ofMesh: String?
    }

    private let current: Mutex<State>
    private let node: @Sendable () -> NodeCredentials?
    private let mesh: @Sendable () -> ListenerCertificate?

    /// Reads the files. This call blocks.
    /// - Parameter node: returns the node's credentials. They are used if the settings specify none. Until there are any,
    ///   every handshake is refused.
    /// - Parameter mesh: returns a certificate that takes the place of the node's.
    public init(
        _ settings: TLSListenerSettings, node: @escaping @Sendable () -> NodeCredentials? = { nil },
        mesh: @escaping @Sendable () -> ListenerCertificate? = { nil }
    ) throws(ServerTLSError) {
        let configuration = try Self.configuration(settings)
        let context = try Self.context(configuration, settings)
        self.current = Mutex(State(settings: settings, configuration: configuration, context: context))
        self.node = node
        self.mesh = mesh
    }

    /// Replaces the settings with those of another object, which was created from the current content of the files.
    public func reload(_ other: ServerTLS) {
        let new = other.current.withLock { $0 }
        self.current.withLock { $0 = new }
    }

    /// Adds the first handlers of a connection.
    public func addHandlers(to channel: any Channel) throws {
        let (context, timeout) = try self.current.withLock { state in
            if state.settings.identity == nil {
                if let certificate = self.mesh() {
                    try Self.use(certificate, in: &state)
                } else if let credentials = self.node() {
                    try Self.use(credentials, in: &state)
                }
            }
            return (state.context, state.settings.handshakeTimeout)
        }
        try channel.pipeline.syncOperations.addHandlers([
            NIOSSLServerHandler(context: context), HandshakeDeadline(timeout),
        ])
    }

    /// The node renews its certificate every few weeks. This looks at each connection whether it has, so nobody needs to
    /// report it.
    private static func use(_ credentials: NodeCredentials, in state: inout State) throws {
        if state.ofNode == credentials.certificateDER { return }
        state.configuration.certificateChain = try ([credentials.certificateDER] + credentials.crossCertificatesDER).map
        {
            .certificate(try NIOSSLCertificate(bytes: $0, format: .der))
        }
        state.configuration.privateKey = .privateKey(
            try NIOSSLPrivateKey(bytes: Array(credentials.key.pem.utf8), format: .pem))
        state.context = try NIOSSLContext(configuration: state.configuration)
        state.ofNode = credentials.certificateDER
    }

    private static func use(_ certificate: ListenerCertificate, in state: inout State) throws {
        if state.ofMesh == certificate.leaf.serial { return }
        state.configuration.certificateChain = try NIOSSLCertificate.fromPEMBytes(
            Array(certificate.leaf.certificateChain.utf8)
        ).map { .certificate($0) }
        state.configuration.privateKey = .privateKey(
            try NIOSSLPrivateKey(bytes: Array(certificate.key.exposed.utf8), format: .pem))
        state.context = try NIOSSLContext(configuration: state.configuration)
        state.ofMesh = certificate.leaf.serial
    }

    private static func configuration(_ settings: TLSListenerSettings) throws(ServerTLSError) -> TLSConfiguration {
        // This starts from client settings, because server settings can't be created without a certificate. The two
        // differ in whom they verify.
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.certificateVerification = .none
        configuration.acceptKeysOfGo()
        if let identity = settings.identity {
            configuration.certificateChain = try self.certificates(in: identity.certificateFile).map {
                .certificate($0)
            }
            configuration.privateKey = .privateKey(try self.key(in: identity.keyFile))
        }
        configuration.minimumTLSVersion = settings.minimumVersion == .tls13 ? .tlsv13 : .tlsv12
        configuration.applicationProtocols = settings.applicationProtocols
        if settings.verifiesClients {
            let authorities = try self.authorities(file: settings.authorityFile, folder: settings.authorityFolder)
            if authorities.isEmpty { throw .noAuthorities }
            configuration.trustRoots = .certificates(authorities)
            // The client's certificate is required, but it contains no host name to check.
            configuration.certificateVerification = .noHostnameVerification
        }
        return configuration
    }

    private static func context(
        _ configuration: TLSConfiguration, _ settings: TLSListenerSettings
    ) throws(ServerTLSError) -> NIOSSLContext {
        do {
            return try NIOSSLContext(configuration: configuration)
        } catch {
            guard let identity = settings.identity else { throw .refused(reason: "TLS can't be used: \(error)") }
            throw .refused(
                reason: "\(identity.keyFile) is not the key of the first certificate in \(identity.certificateFile), "
                    + "or TLS can't use them: \(error)")
        }
    }

    public static func authorities(file: String?, folder: String?) throws(ServerTLSError) -> [NIOSSLCertificate] {
        var found: [NIOSSLCertificate] = []
        if let file { found += try self.certificates(in: file) }
        if let folder {
            for file in try PEMFile.names(in: folder) { found += try self.certificates(in: "\(folder)/\(file)") }
        }
        return found
    }

    public static func certificates(in file: String) throws(ServerTLSError) -> [NIOSSLCertificate] {
        let bytes = try PEMFile.read(file)
        do {
            let found = try NIOSSLCertificate.fromPEMBytes(bytes)
            if found.isEmpty {
                throw ServerTLSError.malformed(file: file, reason: "contains no certificate in PEM format")
            }
            return found
        } catch {
            throw .malformed(file: file, reason: "contains no certificate in PEM format")
        }
    }

    public static func key(in file: String) throws(ServerTLSError) -> NIOSSLPrivateKey {
        let bytes = try PEMFile.read(file)
        do {
            return try NIOSSLPrivateKey(bytes: bytes, format: .pem)
        } catch {
            throw .malformed(file: file, reason: "contains no private key in PEM format, or one with a passphrase")
        }
    }
}

/// Reads small files completely.
private enum PEMFile {
    private static let limit = 1 << 20
    private static let filesMax = 1000

    static func read(_ path: String) throws(ServerTLSError) -> [UInt8] {
        do {
            let file: OpenFile = try OpenFile(reading: path, waits: false)
            if file.size == nil { throw FileFailure(contentOf: path, "is not a regular file") }
            return try PlainText.pem(file.readToEnd(atMost: Self.limit))
        } catch let failure as FileFailure {
            if failure.code == EFBIG { throw .malformed(file: path, reason: "is larger than 1 MiB") }
            throw failure.code == 0
                ? .malformed(file: path, reason: failure.reason) : .unreadable(file: path, reason: failure.reason)
        } catch {
            throw .malformed(file: path, reason: "\(error)")
        }
    }

    /// The files of a folder in order of their names, without hidden ones.
    static func names(in folder: String) throws(ServerTLSError) -> [String] {
        let all: [String]
        do { all = try Folder.names(in: folder) } catch { throw .unreadable(file: folder, reason: error.reason) }
        let names: [String] = all.filter { !$0.hasPrefix(".") && !Folder.exists("\(folder)/\($0)") }
        if names.count > Self.filesMax {
            throw .malformed(file: folder, reason: "contains more than \(Self.filesMax) files")
        }
        return names
    }
}

/// Closes a connection whose client does not complete its handshake, because it would use up a connection for nothing.
private final class HandshakeDeadline: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    private let time: TimeAmount
    private var alarm: Scheduled<Void>?

    init(_ time: TimeAmount) { self.time = time }

    func handlerAdded(context: ChannelHandlerContext) {
        let channel = context.channel
        self.alarm = context.eventLoop.scheduleTask(in: self.time) { channel.close(promise: nil) }
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.alarm?.cancel() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        context.fireUserInboundEventTriggered(event)
        if case .handshakeCompleted? = event as? TLSUserEvent {
            self.alarm?.cancel()
            context.pipeline.syncOperations.removeHandler(self, promise: nil)
        }
    }
}
