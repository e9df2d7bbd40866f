import AgentLink
import ArgumentParser
import ClusterAPI
import Glibc
import JSON
import LocalAgent
import Logging
import NIOCore
import NIOPosix
import Protocol
import Registry
import Synchronization
import Units

@main
struct FleetCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "fleet", abstract: "Holds many client agents for Benchmarks/agents",
        discussion: """
            Reads commands from standard input, and answers each with a line of numbers: start, servers, confirmed MILLISECONDS, \
            logins RATE SECONDS JWT, changes RATE SECONDS, big INSTANCES FOLLOWERS, replace INSTANCES SECONDS, stop AGENT. \
            If one fails, the line says why.
            """)
    @Option(help: "How many.") var agents: Int
    @Option(help: "A join token for agents.") var joinToken: String
    @Option(help: "A management token.") var token: String
    @Argument(help: "The servers, as HOST:PORT.") var servers: [String]

    @MainActor func run() async throws {
        // A task then goes on in the thread that has woken it. That saves a tenth of the CPU time in an outage.
        NIOSingletons.unsafeTryInstallSingletonPosixEventLoopGroupAsConcurrencyGlobalExecutor()
        var fleet: Fleet = .init(layout: Layout(agents: self.agents), token: self.token, agents: [])
        // `readLine` blocks, so it runs on the main thread, which has nothing else to do.
        while let line = readLine() {
            let words: [String] = line.split(separator: " ").map(String.init)
            let numbers: [Int] = words.compactMap { Int($0) } + [0, 0]
            var answer: [Int] = []
            do {
                switch words.first {
                case "start":
                    try await fleet.start(servers: self.servers, joinToken: self.joinToken)
                    answer = [FleetAgent.repeatedRequests.load(ordering: .relaxed)]
                case "servers":
                    answer = self.servers.map { server in fleet.agents.count { $0.link.serverInUse == server } }
                case "confirmed": try await fleet.awaitViews(newerThan: .milliseconds(UInt64(numbers[0])))
                case "logins": try await fleet.logIn(rate: numbers[0], seconds: numbers[1], jwt: words.last ?? "")
                case "changes": answer = try await fleet.change(rate: numbers[0], seconds: numbers[1])
                case "big": try await fleet.addBigService(instances: numbers[0], followers: numbers[1])
                case "replace": try await fleet.replaceBigService(instances: numbers[0], seconds: numbers[1])
                case "stop": await fleet.agents[numbers[0]].link.stop()
                default: throw ValidationError("unknown command: \(line)")
                }
            } catch {
                Fleet.say("failed: \(error)", to: 1)
                continue
            }
            Fleet.say(answer.map(String.init).joined(separator: " "), to: 1)
        }
    }
}

struct Fleet: Sendable {
    let layout: Layout
    let token: String
    var agents: [FleetAgent]

    static func say(_ line: String, to descriptor: Int32) { _ = write(descriptor, line + "\n", line.utf8.count + 1) }

    /// Returns when all agents have their instances and their views.
    mutating func start(servers: [String], joinToken: String) async throws {
        var logger: Logger = .init(label: "fleet", factory: { StreamLogHandler.standardError(label: $0) })
        logger.logLevel = .error
        self.agents = try await Self.map(self.layout.agents) { [self, logger] number in
            let agent: FleetAgent = .init(
                number, self.layout, servers: servers, joinToken: joinToken, logger: logger)
            try await agent.start(as: self.token)
            if number % 1000 == 999 { Self.say("\(number + 1) agents run", to: 2) }
            return agent
        }.sorted { $0.number < $1.number }
        _ = try await Self.map(self.agents.count) { [self] in await self.agents[$0].work() }
        Task { [self] in
            let seconds: Int = 60 * Int(self.agents[0].link.intervalFactor)
            while true { _ = try await Self.paced(self.agents.count, over: seconds) { await self.agents[$0].work() } }
        }
    }

    /// Returns when a server has confirmed each view of each running agent, at most this long before the call.
    func awaitViews(newerThan age: Nanoseconds) async throws {
        let began: Instant = SystemClock.now()
        for agent in self.agents {
            for service in self.layout.followed(by: agent.number) {
                do {
                    while try await agent.view("s\(service)").lastContact > age + SystemClock.now().since(began) {
                        guard SystemClock.now().since(began) < .seconds(240) else {
                            throw ValidationError("no server confirms the views of agent \(agent.number)")
                        }
                        try await Task.sleep(for: .milliseconds(100))
                    }
                } catch ClusterError.shuttingDown {
                    break
                }
            }
        }
    }

    /// As Nomad does: each login comes through an agent, which then uses the token.
    func logIn(rate: Int, seconds: Int, jwt: String) async throws {
        _ = try await Self.paced(rate * seconds, over: seconds) { turn in
            let agent: FleetAgent = self.agents[turn % self.agents.count]
            let answer: [UInt8] = try await agent.ask(
                "POST", "/v1/acl/login", #"{"AuthMethod":"jobs","BearerToken":"\#(jwt)"}"#)
            _ = try await agent.callers.find(try JSONValue.parse(answer).fields["SecretID"]?.text ?? "")
        }
    }

    /// - Returns: the median, the 99th percentile and the longest time until a view has a change, in milliseconds.
    func change(rate: Int, seconds: Int) async throws -> [Int] {
        let times: [Int] = try await Self.paced(rate * seconds, over: seconds) { turn in
            let agent: FleetAgent = self.agents[turn % self.agents.count]
            let service: Int = self.layout.service(turn / self.agents.count % Layout.instances, of: agent.number)
            let isPassing: Bool = await agent.local.state().checks.contains {
                $0.id == "service:s\(service)" && $0.status == "passing"
            }
            let status: CheckStatus = isPassing ? .warning : .passing
            let (name, node, began): (String, String, Instant) = (
                "s\(service)", agent.link.identity.nodeName, SystemClock.now()
            )
            try await agent.local.updateCheck("service:\(name)", status: status.rawValue, output: "")
            return try await Self.map(Layout.views) { place in
                try await self.wait(at: self.agents[self.layout.followers(of: service)[place]], for: name) {
                    $0.check("service:\(name)", onNode: node)?.status == status
                }
                return Int(SystemClock.now().since(began).rawValue / 1_000_000)
            }
        }.joined().sorted()
        return [times[times.count / 2], times[times.count * 99 / 100], times[times.count - 1]]
    }

    /// Ten of the followers keep the rows.
    func addBigService(instances: Int, followers: Int) async throws {
        let name: String = "big-\(instances)"
        _ = try await Self.map(instances) { number in
            try await self.agents[number % self.agents.count].register(
                name, id: "old-\(instances)-\(number)", token: self.token)
        }
        _ = try await Self.map(followers) { number in
            if number >= 10 { return try await self.agents[number].followWithoutRows(name) }
            for _ in 0..<10 where (try? await self.agents[number].view(name)) != nil { return }
            throw ValidationError("agent \(number) gets no view of the service")
        }
    }

    /// Returns when a follower has the last change.
    func replaceBigService(instances: Int, seconds: Int) async throws {
        let name: String = "big-\(instances)"
        _ = try await Self.paced(instances, over: seconds) { number in
            let agent: FleetAgent = self.agents[number % self.agents.count]
            try await agent.register(name, id: "new-\(instances)-\(number)", token: self.token)
            try await agent.local.request(.removeService("old-\(instances)-\(number)"))
        }
        try await self.wait(at: self.agents[0], for: name) { registry in
            registry.instances(ofService: name).value.allSatisfy { $0.service.id.hasPrefix("new") }
        }
    }

    private func wait(at agent: FleetAgent, for service: String, until holds: (Registry) -> Bool) async throws {
        let end: Instant = SystemClock.now() + .seconds(60)
        while case let registry = try await agent.view(service).registry, !holds(registry) {
            guard SystemClock.now() < end else {
                throw ValidationError("agent \(agent.number) misses a change of \(service)")
            }
            try await agent.link.waitForChange(
                of: .service(named: service), after: registry.appliedIndex, timeout: .seconds(5))
        }
    }

    /// Runs 32 at a time. The results are in any order.
    private static func map<Value: Sendable>(_ count: Int, _ work: @escaping @Sendable (Int) async throws -> Value)
        async throws -> [Value]
    {
        try await withThrowingTaskGroup(of: Value.self) { group in
            var values: [Value] = []
            for number in 0..<count {
                if number >= 32, let value = try await group.next() { values.append(value) }
                group.addTask { try await work(number) }
            }
            return try await group.reduce(into: values) { $0.append($1) }
        }
    }

    /// Begins each at its time, however long the others take.
    private static func paced<Value: Sendable>(
        _ count: Int, over seconds: Int, _ work: @escaping @Sendable (Int) async throws -> Value
    ) async throws -> [Value] {
        try await withThrowingTaskGroup(of: Value.self) { group in
            let began: ContinuousClock.Instant = .now
            for number in 0..<count {
                try await Task.sleep(until: began + .seconds(seconds) * (number + 1) / count)
                group.addTask { try await work(number) }
            }
            return try await group.reduce(into: []) { $0.append($1) }
        }
    }
}
