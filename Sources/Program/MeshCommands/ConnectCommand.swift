import ArgumentParser

/// The commands for the service mesh.
struct ConnectCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "connect", abstract: "Works with the service mesh",
        subcommands: [
            ConnectCA.self, ConnectCalls.self, ConnectEnvoy.self, ConnectExplain.self, ConnectExpose.self,
            ConnectProxy.self,
            ConnectRedirectTraffic.self, ConnectStatus.self,
        ])
}
