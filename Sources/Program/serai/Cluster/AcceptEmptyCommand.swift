import APIClient
import ArgumentParser
import Terminal

struct ClusterAcceptEmpty: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "accept-empty", abstract: "Lets client agents use servers that were emptied on purpose",
        discussion: """
            A client agent that has known a cluster with data takes new, empty servers for an outage, and waits for a restore. \
            After this command, all such agents use the new servers. They register their services again, and forget the \
            old cluster's tokens, intentions and other config entries.

            Run it once, at any node. With access control, use a management token of the new servers.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        _ = try await self.api.client().demand(
            .PUT, "/v1/operator/accept-empty", failing: "Error accepting the empty cluster")
        self.api.showDone("Client agents now use these servers")
    }
}
