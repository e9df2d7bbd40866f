import ArgumentParser

package enum MeshCommands {
    /// The commands that this module adds to the program.
    package static let all: [any ParsableCommand.Type] = [
        ConfigCommand.self, ConnectCommand.self, IntentionCommand.self,
    ]
}
