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
    private let task = Mutex<Task<Void, Never>?>(nil)

    init(_ files: WatchedFiles?) { self.known = Mutex(files) }

    /// Takes the files of a configuration that was just read. It may name other certificates than the last one.
    func update(_ files: WatchedFiles?) {
        if let files { self.known.withLock { $0 = files } }
    }

    func start(_ reload: @escaping @Sendable () async -> Void) {
        guard self.known.withLock({ $0 != nil }) else { return }
        self.task.withLock { $0 = Task { try? await self.watch(reload) } }
    }

    /// Waits for a reload that has begun.
    func stop() async {
        let task = self.task.withLock { $0 }
        task?.cancel()
        await task?.value
    }

    /// A change counts when two looks in a row see the same. So a file that is being written, and a certificate with its
    /// key, cause one reload.
    private func watch(_ reload: @Sendable () async -> Void) async throws {
        var last: WatchedFiles?
        var looks = 0
        while true {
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
