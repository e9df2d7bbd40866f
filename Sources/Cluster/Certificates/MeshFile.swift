/// Stores the mesh's roots and the leaves of this node's services, encrypted with the node's own key. After a restart, they are
/// available even without a server. All calls block, so do not use them on an event loop or a cooperative thread.
public struct MeshFile: Sendable {
    public static let fileName = "mesh-certificates"
    private static let context = "mesh certificates"
    private static let bytesMax = 16 * 1024 * 1024

    private let path: String
    private let sealer: Sealer

    /// Uses the node's key in `directory`, and creates it if necessary.
    public init(in directory: String) throws(CertificatesError) {
        self.path = "\(directory)/\(Self.fileName)"
        self.sealer = Sealer(try NodeKey.loadOrCreate(in: directory))
    }

    /// Nil when nothing has been written yet. Throws `.sealBroken` for a file of another node.
    public func read() throws(CertificatesError) -> [UInt8]? {
        do throws(CertificatesError) {
            let sealed = try SecretFile.read(self.path, secret: true, bytesMax: Self.bytesMax)
            return try self.sealer.open(sealed, context: Self.context)
        } catch .fileMissing {
            return nil
        } catch .sealBroken(let reason) {
            throw .sealBroken("\(self.path): \(reason)")
        }
    }

    /// Replaces the whole content; durable when this returns.
    public func write(_ bytes: [UInt8]) throws(CertificatesError) {
        try SecretFile.write(try self.sealed(bytes), to: self.path)
    }

    /// For content that does harm when it is outdated. See `SecretFile.keepCurrent`.
    public func keepCurrent(with bytes: [UInt8]) throws(CertificatesError) {
        try SecretFile.keepCurrent(self.path, with: try self.sealed(bytes))
    }

    private func sealed(_ bytes: [UInt8]) throws(CertificatesError) -> [UInt8] {
        guard bytes.count < Self.bytesMax - 64 else {
            throw .file(path: self.path, reason: "more data than the file may contain")
        }
        return try self.sealer.seal(bytes, context: Self.context)
    }
}
