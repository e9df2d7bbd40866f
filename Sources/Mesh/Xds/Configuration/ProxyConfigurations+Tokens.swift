import Logging
import MeshPolicy

/// Loads the keys of an issuer of tokens, as a JSON Web Key Set.
public typealias TokenKeyLoader = @Sendable (TokenProvider.Keys) async throws -> String

// The keys with which proxies check tokens. The agent keeps them, so proxies ask nobody.

extension ProxyConfigurations {
    /// Loads the keys again and again, as long as a proxy needs them.
    func followKeys(_ source: TokenProvider.Keys) async {
        let shortest = Duration.seconds(1)
        var pause = shortest
        while !Task.isCancelled {
            do {
                self.update(try await self.loadKeys(source), from: source)
                if pause > shortest {
                    self.logger.info("the keys for tokens are known again", metadata: ["source": "\(source.place)"])
                }
                self.clear(.tokenKeys(source))
                pause = shortest
                try? await Task.sleep(for: .seconds(source.renewal))
            } catch {
                if Task.isCancelled { return }
                if pause == shortest {
                    let known = self.tokenKeys[source]?.isEmpty == false
                    let summary =
                        known
                        ? "the keys for tokens could not be renewed: proxies go on with the known ones"
                        : "the keys for tokens are unknown: proxies refuse the requests that need one"
                    self.raise(
                        .tokenKeys(source), Problem(summary: summary, reason: "\(error)"),
                        ["source": "\(source.place)"])
                }
                if self.tokenKeys[source] == nil { self.update("", from: source) }
                try? await Task.sleep(for: pause)
                pause = min(pause * 2, .seconds(60))
            }
        }
    }

    private func update(_ keys: String, from source: TokenProvider.Keys) {
        guard !Task.isCancelled, self.followers[.tokenKeys(source)] != nil, self.tokenKeys[source] != keys else {
            return
        }
        self.tokenKeys[source] = keys
        self.isUnsaved = true
        for (id, proxy) in self.proxies where proxy.snapshot?.followedKeys.contains(source) == true { self.rebuild(id) }
    }
}

extension TokenProvider.Keys {
    /// For the log.
    fileprivate var place: String {
        switch self {
        case .written: "-"
        case .file(let path): path
        case .published(let publisher): publisher.url
        }
    }

    /// In seconds.
    fileprivate var renewal: Int {
        switch self {
        case .written: 86_400
        case .file: 30
        case .published(let publisher): publisher.renewal
        }
    }
}
