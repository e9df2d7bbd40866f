import ArgumentParser

public struct KubernetesCommand: AsyncParsableCommand {
    public static let configuration = CommandConfiguration(
        commandName: "kubernetes", abstract: "Runs the parts of the Helm chart in their pods",
        subcommands: [
            ControllerCommand.self, OperatorCommand.self,
            PrepareNodeCommand.self, PreparePodCommand.self, PullCommand.self, SidecarCommand.self,
            StopServerCommand.self,
        ])

    public init() {}
}
