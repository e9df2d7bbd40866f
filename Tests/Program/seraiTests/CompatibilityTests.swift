import ArgumentParser
import Compatibility
import Testing
import serai

/// Checks that `docs/reference/compatibility.tsv` is correct about the commands of the command line.
@Suite struct CompatibilityTests {
    /// Returns all commands below `command`, for example `kv get`, and whether each is supported. The abstract of an
    /// unsupported command begins with "Explains why". A default subcommand has the name of its parent.
    private static func verbs(of command: any ParsableCommand.Type, path: [String] = []) -> [String: Bool] {
        let configuration = command.configuration
        if configuration.subcommands.isEmpty {
            return [path.joined(separator: " "): !configuration.abstract.hasPrefix("Explains why ")]
        }
        var verbs: [String: Bool] = [:]
        for next in configuration.subcommands {
            let isMeant = next._commandName == configuration.defaultSubcommand?._commandName
            verbs.merge(self.verbs(of: next, path: isMeant ? path : path + [next._commandName])) { $0 || $1 }
        }
        return verbs
    }

    @Test func everyVerbStandsInTheListAsWhatItIs() throws {
        var verbs = Self.verbs(of: Serai.self)
        for verb in NotOffered.reasons.keys { verbs[verb] = false }
        #expect(verbs["kv get"] == true && verbs["exec"] == false)
        for line in try CompatibilityList.read(.command) {
            let isOffered = verbs.removeValue(forKey: line.name) ?? false
            #expect(isOffered == line.isOffered, "\(line.name)")
        }
        #expect(verbs.keys.sorted() == [])
    }
}
