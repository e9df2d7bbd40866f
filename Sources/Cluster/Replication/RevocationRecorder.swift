import AccessPolicy
import ClusterAPI
import Logging
import Registry
import Synchronization
import Units

/// Stores what `RevokedTokens` finds. Each server looks, so a new leader stores what the old one has not.
public final class RevocationRecorder: Sendable {
    private let server: any ServerAPI
    private let logger: Logger
    private let revoked: Mutex<RevokedTokens> = Mutex(RevokedTokens())
    private let hasWarned: Mutex<Bool> = Mutex(false)

    public init(_ server: any ServerAPI, logger: Logger) { (self.server, self.logger) = (server, logger) }

    /// Runs until cancelled.
    public func run(leads: @Sendable () -> Bool) async {
        while !Task.isCancelled {
            let seen: (watch: [WatchKey], index: LogIndex)? = self.server.currentView?.reading { state in
                let kinds: [String] =
                    state.hasLinksDocument ? [AccessToken.kind, Registry.copyKind] : [Registry.linksKind]
                return (kinds.flatMap { state.changes(ofDocuments: $0).watch }, state.appliedIndex)
            }
            let missing: [Document] = self.missing
            if let seen, missing.isEmpty,
                (try? await self.server.waitForChange(of: seen.watch, after: seen.index, timeout: .seconds(600))) != nil
            {
                // Changes that come together share one look.
                try? await Task.sleep(for: .milliseconds(20))
                continue
            }
            if leads() { await self.store(missing) }
            try? await Task.sleep(for: .milliseconds(500))
        }
    }

    /// Stores the revocations that were confirmed before the call.
    public func flush() async {
        guard (try? await self.server.view(.default, timeout: .seconds(2))) != nil else { return }
        await self.store(self.missing)
    }

    /// The state is taken under the lock, so no look sees an older one than the look before.
    private var missing: [Document] {
        self.revoked.withLock { revoked in
            guard let state = self.server.currentView?.registry else { return [] }
            return revoked.missing(in: state, at: SystemClock.wallTime())
        }
    }

    private func store(_ documents: [Document]) async {
        if documents.isEmpty { return }
        do throws(ClusterError) {
            try await DocumentStore(self.server).putAll(documents.suffix(1000), newestKept: RevokedTokens.mostKept)
            self.hasWarned.withLock { $0 = false }
        } catch {
            if Task.isCancelled || self.hasWarned.withLock({ exchange(&$0, with: true) }) { return }
            self.logger.warning("revoked tokens were not noted yet", metadata: ["reason": "\(error)"])
        }
    }
}
