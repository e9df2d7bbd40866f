import KubeClient
import KubeMapping
import Logging

/// The operator's grants in a mounted file.
public enum NamesFile {
    /// Reports the first grants and each change, until it is cancelled. A bad file changes nothing.
    public static func follow(_ path: String, logger: Logger, report: @Sendable (NameGrants) async -> Void) async {
        var outage = Outage("reading kubernetes.names_file", logger: logger)
        var last: NameGrants?
        while !Task.isCancelled {
            do {
                let grants: NameGrants = try .init(json: try await MountedFile.read(path))
                if grants != last { await report(grants) }
                last = grants
                outage.end()
            } catch {
                outage.note(error)
            }
            try? await Task.sleep(for: .seconds(2))
        }
    }
}
