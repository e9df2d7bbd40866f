import AgentConfig
import NIOPosix
import Synchronization
import Units

/// `auto_reload_config`: asks for a reload when the files of the configuration have changed.
final class AutomaticReloads: Sendable {
    private static let pause = Nanoseconds.milliseconds(500)
    /// Files that never stop changing are read after so many looks.
    private static let mostLooks = 10

    /// The files as they were at the last reload, also if it failed. Nil without `auto_reload_config`.
    private let known: Mutex<WatchedFiles?>

    init(_ files: WatchedFiles?) { self.known = Mutex(files) }

    /// Watches the files of a configuration that was just read. It may name other certificates than the last one.
    func update(_ files: WatchedFiles?) {
        if let files { self.known.withLock { $0 = files } }
    }

    /// A change counts when two looks in a row see the same. So a file that is being written, and a certificate with its
    /// key, cause one reload.
    func watch(_ reload: @Sendable () async -> Void) async throws {
        var last: WatchedFiles?
        var looks = 0
        while self.known.withLock({ $0 != nil }) {
            try await Task.sleep(nanoseconds: Self.pause.rawValue)
            guard let known = self.known.withLock({ $0 }) else { return }
            let now = try await NIOThreadPool.singleton.runIfActive { known.now() }
            looks = now == known ? 0 : looks + 1
            defer { last = now }
            guard looks > 0, now == last || looks >= Self.mostLooks else { continue }
            looks = 0
            self.update(now)
            await reload()
        }
    }
}
