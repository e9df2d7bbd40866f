import ArgumentParser
import Terminal

struct CompletionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "completion", abstract: "Prints a completion script for bash, zsh or fish",
        usage: "\(Invocation.programName) completion SHELL",
        discussion: """
            bash: eval "$(\(Invocation.programName) completion bash)" in ~/.bashrc
            zsh:  \(Invocation.programName) completion zsh > a directory of $fpath, as _\(Invocation.programName)
            fish: \(Invocation.programName) completion fish > ~/.config/fish/completions/\(Invocation.programName).fish
            """)
    @Argument(help: "bash, zsh or fish.") var shells: [String] = []

    func run() async throws {
        guard self.shells.count == 1, let shell = CompletionShell(rawValue: self.shells[0]) else {
            throw CommandFailure("Error! completion takes one argument: bash, zsh or fish")
        }
        Output.line(Serai.completionScript(for: shell))
    }
}
