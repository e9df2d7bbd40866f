import ArgumentParser
import Units

/// The texts that explain how to use the command line.
public enum Help {
    /// Shows flags with one dash, because that is how users type them here.
    public static func singleDashed(_ text: String) -> String {
        var result = ""
        var before: Character = " "
        var rest = text[...]
        while let character = rest.first {
            if " \n[(|'\"/,".contains(before), rest.hasPrefix("--"), let letter = rest.dropFirst(2).first,
                letter.isLetter
            {
                rest = rest.dropFirst()
            }
            result.append(rest.removeFirst())
            before = character
        }
        return result
    }

    /// Moves the flags that nearly all commands share to the end. The parser puts them before those of the command.
    public static func ownFlagsFirst(_ text: String) -> String {
        guard let start = text.firstRange(of: "\nHTTP API:\n"),
            let end = text[start.upperBound...].firstRange(of: "\n\n")
        else { return text }
        let shared = text[start.lowerBound..<end.lowerBound]
        let own = text[..<start.lowerBound] + "\n" + text[end.upperBound...]
        return own + (own.hasSuffix("\n") ? "" : "\n") + shared
    }

    /// Returns the known word that the user probably meant. It differs in at most two letters (changed, added, missing
    /// or swapped; one letter for words of less than four), or `word` is the beginning of exactly this one.
    public static func nearest(_ word: String, of known: [String]) -> String? {
        let beginnings = known.filter { $0.hasPrefix(word) }
        if word.count > 1, beginnings.count == 1 { return beginnings[0] }
        let allowed = word.count < 4 ? 1 : 2
        let near = known.map { ($0, Spelling.distance(word, $0)) }.filter { $0.1 <= allowed }
        return near.min { $0.1 < $1.1 }?.0
    }

    /// One line for each command: `name    what it does`.
    public static func list(_ commands: [any ParsableCommand.Type], nameWidth: Int = 0) -> String {
        let width: Int = max(commands.map { $0._commandName.count }.max() ?? 0, nameWidth) + 4
        return commands.map { command in
            "    " + command._commandName.padded(to: width) + command.configuration.abstract
        }.joined(separator: "\n")
    }

    /// The help for a command that was called without a subcommand or with an unknown one: the subcommands, and the one
    /// that was probably meant.
    public static func verbs(of command: any ParsableCommand.Type, path: [String], unknown: String?) -> String {
        let names = command.configuration.subcommands
        let path = ([Invocation.programName] + path).joined(separator: " ")
        let text =
            "Usage: \(path) <subcommand> [flags] [arguments]\n\n  \(command.configuration.abstract).\n\n"
            + "Subcommands:\n\(self.list(names))"
        guard let unknown else { return text }
        let meant =
            self.nearest(unknown, of: names.map { $0._commandName }).map { "; did you mean \(path) \($0)?" } ?? ""
        return text + "\n\nError! \(path) has no subcommand \"\(unknown)\"\(meant)"
    }
}
