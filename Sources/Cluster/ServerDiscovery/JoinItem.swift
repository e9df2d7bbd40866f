import AWS

/// An item of `retry_join` that says how to find servers: `provider=aws …` or `exec=PROGRAM …`.
public struct JoinItem: Sendable {
    enum Source: Sendable {
        case aws(AWSQuery)
        case program(JoinProgram)
    }

    let source: Source
    /// The parts that have no effect. The texts contain no secret.
    public let warnings: [String]

    /// False for the address of a server.
    public static func isItem(_ text: String) -> Bool { text.utf8.contains(UInt8(ascii: "=")) }

    public init(_ text: String) throws(DiscoveryError) {
        let start = text.drop(while: \.isWhitespace)
        if start.hasPrefix("exec=") {
            self.source = .program(try JoinProgram(start.dropFirst("exec=".count)))
            self.warnings = []
            return
        }
        var pairs = try ItemPairs(text)
        guard let provider = pairs.take("provider") else {
            throw DiscoveryError("an item with = must begin with exec=, or have the key provider")
        }
        guard provider == "aws" else {
            throw DiscoveryError(
                "Serai can't ask \(ItemPairs.shown(provider).map { "the provider \($0)" } ?? "this provider"), only aws. "
                    + "Write exec=PROGRAM instead, with a program that prints the addresses of the servers")
        }
        var warnings: [String] = []
        self.source = .aws(try AWSQuery(&pairs, warnings: &warnings))
        self.warnings = warnings + pairs.unusedKeys.map { "\($0) has no effect with provider=aws" }
    }

    /// The item in messages. It contains no secret.
    public var name: String {
        switch self.source {
        case .aws(let query): "provider=aws (tag \(query.tagKey): \(query.tagValue))"
        case .program(let program): "exec=\(program.name)"
        }
    }

    /// Asks once. Returns `host:port` of each server.
    public func addresses(_ ports: JoinPorts, _ surroundings: Surroundings) async throws -> [String] {
        switch self.source {
        case .aws(let query):
            try await query.hosts(surroundings).flatMap { ports.addresses(host: $0, port: nil) }
        case .program(let program):
            try await program.run(within: surroundings.timeLimit).flatMap {
                ports.addresses(host: $0.host, port: $0.port)
            }
        }
    }
}
