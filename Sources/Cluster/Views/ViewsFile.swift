import Certificates
import ClusterAPI
import Logging
import Registry
import Units

/// Keeps `SavedViews` in a node's data directory, encrypted with the node's key. All calls block.
public struct ViewsFile: Sendable {
    public let path: String
    private let sealer: Sealer

    private static let context: String = "views/1"

    public init(in directory: String, key: NodeKey) { self.init(path: "\(directory)/views", sealer: Sealer(key)) }

    public init(path: String, sealer: Sealer) { (self.path, self.sealer) = (path, sealer) }

    /// Nil if there is no file, or none that can be used.
    public func read(_ logger: Logger) -> SavedViews? {
        do {
            let sealed: [UInt8] = try SecretFile.read(self.path, secret: true, bytesMax: SavedViews.fileBytesMax)
            let saved: SavedViews = try SavedViews(
                bytes: try self.sealer.open(sealed, context: Self.context), at: SystemClock.wallTime())
            if saved.unreadable > 0 {
                logger.warning(
                    "can't read some of the saved views: they are unavailable until a server is found",
                    metadata: ["file": "\(self.path)", "views": "\(saved.unreadable)"])
            }
            return saved
        } catch CertificatesError.fileMissing {
            return nil
        } catch {
            logger.warning(
                "can't read the saved views: DNS and stale reads are unavailable until a server is found",
                metadata: ["file": "\(self.path)", "reason": "\(error)"])
            return nil
        }
    }

    /// - Returns: what has gone wrong.
    public func write(_ bytes: [UInt8]) -> String? {
        do throws(CertificatesError) {
            return SecretFile.replaceOrRemove(self.path, by: try self.sealer.seal(bytes, context: Self.context))
        } catch {
            return "\(error)"
        }
    }
}
