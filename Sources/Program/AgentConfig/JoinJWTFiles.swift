import Certificates
import Glibc
import HTTPAPI
import NIOSSL
import Sockets
import TextFiles
import Units

/// Where a client agent with `auto_config` finds its JWT, and the CA by which it recognizes the servers.
public struct JoinJWTFiles: Sendable, Equatable {
    /// A token that is given directly wins over the file.
    public var token: Secret?
    public var tokenFile: String?
    public var authority: String?
    /// A folder of CA files. It is used only when `authority` is not set.
    public var authorityFolder: String?

    public struct Failure: Error, CustomStringConvertible {
        public var description: String
    }

    /// The JWT in the environment. It wins over both keys.
    public static var variable: (name: String, value: String)? {
        for name in ["SERAI_INTRO_TOKEN", "CONSUL_INTRO_TOKEN"] {
            if let value = getenv(name), value[0] != 0 { return (name, String(cString: value)) }
        }
        return nil
    }

    /// Reads the files. This call blocks.
    public func proof(datacenter: String) throws(Failure) -> JoinProof {
        try self.proof(JoinJWT(datacenter: datacenter, jwt: try self.jwt()))
    }

    /// The cluster whose CA the files contain. Nil if they can't be read. This call blocks.
    public var clusterID: String? { (try? self.proof(JoinJWT(datacenter: "", jwt: "")))?.verifier.clusterID }

    private func proof(_ introduction: JoinJWT) throws(Failure) -> JoinProof {
        let folder = self.authority == nil ? self.authorityFolder : nil
        do {
            let found = try ServerTLS.authorities(file: self.authority, folder: folder)
            return try JoinProof(introduction, trusting: found.map { try $0.toDERBytes() })
        } catch CertificatesError.invalidSetting(let why) {
            throw Failure(description: "auto_config can't trust \(self.authority ?? folder ?? ""): \(why)")
        } catch {
            throw Failure(description: "auto_config can't read the cluster's CA: \(error)")
        }
    }

    private func jwt() throws(Failure) -> Secret {
        var (text, source) = (self.token?.exposed, "auto_config.intro_token")
        if let variable = Self.variable { (text, source) = (variable.value, variable.name) }
        if text == nil, let path = self.tokenFile {
            source = "auto_config.intro_token_file \(path)"
            do {
                text = try PlainText.string(SecretFile.read(path, secret: false))
            } catch let error as CertificatesError {
                throw Failure(description: "auto_config.intro_token_file: \(error)")
            } catch {
                throw Failure(description: "\(source): \(error)")
            }
        }
        guard let text else {
            throw Failure(description: "there is no JWT: set auto_config.intro_token_file, or CONSUL_INTRO_TOKEN")
        }
        let words = text.split(whereSeparator: \.isWhitespace)
        // Any other secret that lies there by mistake stays on this machine.
        guard let jwt = words.first, words.count == 1, jwt.count(where: { $0 == "." }) == 2 else {
            throw Failure(description: "\(source) does not contain a JWT: three parts with dots between them")
        }
        guard jwt.utf8.count <= JoinJWT.bytesMax else {
            throw Failure(description: "\(source): the JWT is longer than \(JoinJWT.bytesMax) bytes")
        }
        return Secret(String(jwt))
    }
}
