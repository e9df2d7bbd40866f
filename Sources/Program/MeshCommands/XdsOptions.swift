import ArgumentParser
import Files
import FoundationEssentials
import Glibc
import Terminal
import TextFiles

/// The flags of `connect envoy` that say how Envoy reaches the agent.
public struct XdsOptions: ParsableArguments {
    @Option(
        name: .customLong("grpc-addr"),
        help: .init(
            "The agent's address for xDS: host:port, http://…, https://… or unix://… (CONSUL_GRPC_ADDR). By default, the agent is asked.",
            valueName: "address"))
    var address: String?
    @Option(
        name: .customLong("grpc-ca-file"),
        help: .init(
            "PEM file with the CA of the agent's xDS certificate (CONSUL_GRPC_CACERT). By default, the CA for https.",
            valueName: "file"))
    var caFile: String?
    @Option(
        name: .customLong("grpc-ca-path"),
        help: .init("Directory with such files (CONSUL_GRPC_CAPATH).", valueName: "directory"))
    var caPath: String?

    public init() {}

    /// Chooses the agent's address, and whether Envoy speaks TLS there.
    /// - Parameter offered: where the agent listens.
    public func connection(
        _ offered: [XdsAddress], _ environment: CommandEnvironment
    ) throws -> (agent: EnvoyBootstrap.Agent, usesTLS: Bool) {
        let hasCA = self.ownAuthority(environment) != nil
        guard let text = environment.value(self.address, or: "GRPC_ADDR") else {
            guard let chosen = offered.first(where: { ($0.scheme == .https) == hasCA }) ?? offered.first else {
                throw CommandFailure(
                    "Error! The agent does not serve xDS: set ports.grpc or ports.grpc_tls in its configuration")
            }
            return (chosen.agent, chosen.scheme == .https)
        }
        let given = try XdsAddress(text)
        if given.scheme == .https { return (given.agent, true) }
        // Nomad names neither a scheme nor the agent's own socket. The agent's ports then tell what it speaks.
        if let port = given.port, let same = offered.first(where: { $0.port == port }) {
            return (given.agent, same.scheme == .https)
        }
        if given.scheme == .http { return (given.agent, false) }
        let offersOnlyTLS: Bool = !offered.isEmpty && offered.allSatisfy { $0.scheme == .https }
        return (given.agent, hasCA || offersOnlyTLS)
    }

    /// Nil if neither the flags of xDS nor their variables name a CA.
    func ownAuthority(_ environment: CommandEnvironment) -> AuthorityFiles? {
        AuthorityFiles(
            file: environment.value(self.caFile, or: "GRPC_CACERT"),
            folder: environment.value(self.caPath, or: "GRPC_CAPATH"))
    }

    /// The CAs that Envoy trusts for the agent, in PEM.
    func authority(_ environment: CommandEnvironment, orThatOf https: TLSFiles) throws -> String {
        let cluster = TLSFiles.clusterFiles.first { FileManager.default.isReadableFile(atPath: $0) }
        guard
            let files = self.ownAuthority(environment) ?? AuthorityFiles(file: https.caFile, folder: https.caPath)
                ?? AuthorityFiles(file: cluster, folder: nil)
        else {
            // Without a CA, Envoy would accept any server as the agent and send it the token.
            throw CommandFailure(
                "Error! The agent serves xDS over TLS: set -grpc-ca-file to the PEM file with the CA of its certificate"
            )
        }
        return try files.text()
    }
}

/// An address for xDS, as `-grpc-addr` and the agent write it.
public struct XdsAddress: Sendable {
    enum Scheme: String, CaseIterable { case http, https }

    /// Nil for a socket in the file system, and if the text has none.
    var scheme: Scheme?
    var agent: EnvoyBootstrap.Agent

    var port: Int? { if case .address(let address) = self.agent { address.port } else { nil } }

    public init(_ written: String, usesTLS: Bool = false) throws {
        self.scheme = Scheme.allCases.first { written.lowercased().hasPrefix("\($0.rawValue)://") }
        let text = written.dropFirst(self.scheme.map { $0.rawValue.count + 3 } ?? 0)
        if usesTLS { self.scheme = .https }
        if text.hasPrefix("unix://") {
            self.agent = .socket(path: String(text.dropFirst("unix://".count)))
            return
        }
        let address = try EnvoyBootstrap.Address(resolving: String(text.prefix { $0 != "/" }), flag: "grpc-addr")
        guard address.port > 0 else {
            throw CommandFailure("invalid value \"\(written)\" for flag -grpc-addr: its port must be from 1 to 65535")
        }
        self.agent = .address(address.reachable)
    }
}

/// The certificates of CAs, in a file or in all files of a folder.
enum AuthorityFiles {
    case file(String)
    case folder(String)

    /// The file takes precedence. Nil if neither is given.
    init?(file: String?, folder: String?) {
        if let file, !file.isEmpty {
            self = .file(file)
        } else if let folder, !folder.isEmpty {
            self = .folder(folder)
        } else {
            return nil
        }
    }

    /// All certificates in PEM.
    func text() throws -> String {
        let texts: [String]
        let path: String
        do throws(FileFailure) {
            let files: [[UInt8]]
            switch self {
            case .file(let file):
                (path, files) = (file, [try UserFiles.pem(file)])
            case .folder(let folder):
                // A folder may contain other files, too.
                let all: [[UInt8]] = try Folder.files(in: folder).map { file throws(FileFailure) in
                    try OpenFile(reading: file).size ?? 0 > UserFiles.bytesMax ? [] : try UserFiles.read(file)
                }
                (path, files) = (folder, all.compactMap { try? PlainText.pem($0) })
            }
            texts = files.map { String(decoding: $0, as: UTF8.self) }
        } catch {
            throw CommandFailure("Error loading CA file: \(error.text)")
        }
        // Files may contain keys, too. These must not get into the configuration.
        let (begin, end) = ("-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----")
        let certificates = texts.flatMap { $0.components(separatedBy: begin).dropFirst() }.compactMap { block in
            block.firstRange(of: end).map { begin + block[..<$0.upperBound] + "\n" }
        }
        if certificates.isEmpty { throw CommandFailure("Error loading CA file: no certificate in \(path)") }
        return certificates.joined()
    }
}
