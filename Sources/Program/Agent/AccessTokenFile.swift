import Certificates
import ClusterAPI
import FoundationEssentials
import Units

/// The tokens that were set over the API, in the data directory. Only the agent's user can read the file. All calls block.
public struct AccessTokenFile: Sendable {
    /// Earlier versions have only the tokens, at the top of the file. They can read a file with the list, too.
    private struct Content: Codable {
        var tokens: AccessTokens
        /// The slots that count. Nil in a file of an earlier version.
        var slots: [AccessTokens.Slot]?

        private enum CodingKeys: String, CodingKey { case slots }

        init(_ chosen: AccessTokenSlots.Chosen) {
            self.tokens = AccessTokens()
            for (slot, token) in chosen { self.tokens[slot] = token }
            self.slots = AccessTokens.Slot.allCases.filter { chosen[$0] != nil }
        }

        init(from decoder: any Decoder) throws {
            self.tokens = try AccessTokens(from: decoder)
            self.slots = try decoder.container(keyedBy: CodingKeys.self)
                .decodeIfPresent([AccessTokens.Slot].self, forKey: .slots)
        }

        func encode(to encoder: any Encoder) throws {
            try self.tokens.encode(to: encoder)
            var fields = encoder.container(keyedBy: CodingKeys.self)
            try fields.encode(self.slots, forKey: .slots)
        }
    }

    let path: String

    public init(in directory: String) { self.path = "\(directory)/acl-tokens.json" }

    /// Earlier versions stored all slots, with copies of the configuration's tokens. Such a file is written again without
    /// these copies and without empty slots, so that later changes of the configuration count. An empty `default` stays:
    /// the configuration's would give its rights to everybody again.
    /// - Parameter notRewritten: gets the error if the file can't be written again. The next start tries again.
    public func read(
        configured: AccessTokens, notRewritten: (any Error) -> Void = { _ in }
    ) throws -> AccessTokenSlots.Chosen {
        guard FileManager.default.fileExists(atPath: self.path) else { return [:] }
        let content = try JSONDecoder().decode(Content.self, from: Data(try SecretFile.read(self.path, secret: true)))
        let slots =
            content.slots
            ?? AccessTokens.Slot.allCases.filter {
                content.tokens[$0] != configured[$0] && ($0 == .standard || !content.tokens[$0].isEmpty)
            }
        let chosen = Dictionary(slots.map { ($0, content.tokens[$0]) }) { $1 }
        if content.slots == nil {
            do { try self.write(chosen) } catch { notRewritten(error) }
        }
        return chosen
    }

    public func write(_ chosen: AccessTokenSlots.Chosen) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted]
        try SecretFile.write([UInt8](try encoder.encode(Content(chosen))), to: self.path)
    }
}
