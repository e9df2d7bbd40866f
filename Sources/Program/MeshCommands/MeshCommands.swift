import ArgumentParser

public enum MeshCommands {
    /// The commands that this module adds to the program.
    public static let all: [any ParsableCommand.Type] = [
        ConfigCommand.self, ConnectCommand.self, IntentionCommand.self,
    ]
}
