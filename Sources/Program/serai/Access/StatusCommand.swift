import APIClient
import ArgumentParser
import Terminal
import Units

struct ACLStatus: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Shows which permissions an agent's own tokens have and lack",
        discussion: """
            An agent uses them for DNS, for requests without a token, and to write its services into the catalog. \
            -http-addr names another agent.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .GET, "/v1/internal/acl/agent", failing: "Error reading the status of the agent's tokens")
        try client.show(answer) { Self.text($0) }
    }

    public static func text(_ answer: AccessObject) -> String {
        var text = "Node \(answer["Node"]), default policy \(answer["DefaultPolicy"])\n\n"
        text += Output.table(
            [["Token", "AccessorID", "Permissions from", "Lacks"]]
                + answer.list("Slots").map { slot in
                    let grants = slot.texts("Grants").joined(separator: ", ")
                    return [
                        slot["Slot"], Self.accessor(slot), grants.isEmpty ? "-" : grants.printable, Self.lacks(slot),
                    ]
                })
        let services = answer.list("Services")
        if services.isEmpty { return text }
        return text + "\n\n"
            + Output.table(
                [["Service", "Token", "AccessorID", "Lacks", "Catalog"]]
                    + services.map { service in
                        let refusal = service["Refusal"]
                        return [
                            service["ID"].printable, service["Slot"], Self.accessor(service), Self.lacks(service),
                            refusal.isEmpty ? "accepts it" : "refuses it: \(refusal.printable)",
                        ]
                    })
    }

    private static func accessor(_ slot: AccessObject) -> String {
        let accessor = slot["AccessorID"]
        return accessor.hasSuffix("-000000000002") || accessor.isEmpty ? "none" : accessor
    }

    private static func lacks(_ slot: AccessObject) -> String {
        if !slot["Failure"].isEmpty { return slot["Failure"].printable }
        let missing = slot.texts("Missing")
        return missing.isEmpty ? "-" : missing.joined(separator: ", ").printable
    }
}
