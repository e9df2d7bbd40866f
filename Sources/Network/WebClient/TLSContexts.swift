import NIOSSL
import Synchronization

/// Shares one NIOSSL context among all clients with equal settings. Each context contains the machine's trusted roots,
/// which take milliseconds to read and megabytes of memory.
public enum TLSContexts {
    private struct Entry {
        var settings: TLSConfiguration
        weak var context: NIOSSLContext?
    }

    private static let known = Mutex<[Int: [Entry]]>([:])

    /// Reads files, so do not call it on an event loop.
    public static func context(_ settings: TLSConfiguration) throws -> NIOSSLContext {
        var hasher = Hasher()
        settings.bestEffortHash(into: &hasher)
        let key = hasher.finalize()
        return try self.known.withLock { known in
            if let found = known[key]?.first(where: { $0.settings.bestEffortEquals(settings) })?.context {
                return found
            }
            let context = try NIOSSLContext(configuration: settings)
            known = known.compactMapValues { entries in
                let live = entries.filter { $0.context != nil }
                return live.isEmpty ? nil : live
            }
            known[key, default: []].append(Entry(settings: settings, context: context))
            return context
        }
    }
}

/// The client side of TLS. It is created with the first https request.
final class Security: Sendable {
    private let settings: TLSConfiguration
    private let made = Mutex<NIOSSLContext?>(nil)

    init(_ settings: TLSConfiguration) { self.settings = settings }

    func context() throws(WebError) -> NIOSSLContext {
        do {
            return try self.made.withLock { made in
                if let made { return made }
                let context = try TLSContexts.context(self.settings)
                made = context
                return context
            }
        } catch {
            throw .insecure(error)
        }
    }
}
