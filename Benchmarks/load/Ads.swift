import ArgumentParser
import Foundation
import NIOCore
import WebClient

/// Measures how long it takes until many proxies have accepted a change of a service's instances, and what the streams cost.
struct Ads: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Holds many xDS streams, changes an endpoint, and says when all of them have accepted it.",
        discussion: """
            Registers the service ads-api with one sidecar in the catalog, and a sidecar with this upstream at the agent for each \
            stream. Then it moves that one instance to another port, again and again. With --services, each proxy also has one of \
            so many other services as upstream, all of them have routes, and the route to ads-api changes as often.
            """)

    @Option(help: "The agent's xDS port, host:port.") var address = "127.0.0.1:8502"
    @Option(help: "Its HTTP API, host:port.") var http = "127.0.0.1:8500"
    @Option(help: "Streams, each with a proxy and a connection of its own.") var streams = 1000
    @Option(help: "Further services, each with routes.") var services = 0
    @Option(help: "Changes that are measured.") var rounds = 20
    @Option(help: "Seconds after which a stream without an answer counts as an error.") var timeout = 30
    @Option(help: "The agent's process: its memory and CPU time are told, too.") var pid: Int?
    @Option(help: "text or json.") var format: ReportFormat = .text

    func validate() throws {
        if !(1...16_384).contains(self.streams) { throw ValidationError("--streams must be from 1 to 16384") }
        if !(0...10_000).contains(self.services) { throw ValidationError("--services must be from 0 to 10000") }
        if !(1...10_000).contains(self.rounds) { throw ValidationError("--rounds must be from 1 to 10000") }
        if !(1...3600).contains(self.timeout) { throw ValidationError("--timeout must be from 1 to 3600") }
    }

    func run() async throws {
        let report = try await self.measure(WebClient())
        print(self.format == .json ? report.json : report.text)
    }

    private func measure(_ client: WebClient) async throws -> AdsReport {
        let address = try Address(self.address)
        try await self.move(to: 30_000, client)
        if self.services > 0 {
            for name in ["ads-api"] + (0..<self.services).map(Self.service) {
                try await self.put(
                    "/v1/config", #"{"Kind":"service-defaults","Name":"\#(name)","Protocol":"http"}"#, client)
                try await self.route(name, to: 40_000, client)
            }
        }
        for number in 0..<self.streams { try await self.registerProxy(number, client) }
        let before = self.pid.map(ProcessUse.init)
        let board = AdsBoard()
        return try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<self.streams {
                let proxy = AdsClient(proxyID: Self.proxyID(number), address: address, board: board)
                group.addTask { try await proxy.run() }
            }
            defer { group.cancelAll() }
            try await self.wait("have endpoints") { board.ready }
            let steady = self.pid.map(ProcessUse.init)
            let traffic = board.traffic
            let changes = try await self.change(board, from: 30_000) { try await self.move(to: $0, client) }
            let end = self.pid.map(ProcessUse.init)
            let bytes = board.traffic.bytes - traffic.bytes
            var routes: AdsChanges?
            if self.services > 0 {
                routes = try await self.change(board, from: 40_000) { try await self.route("ads-api", to: $0, client) }
            }
            let routed = self.pid.map(ProcessUse.init)
            return AdsReport(
                streams: self.streams, rounds: self.rounds, changes: changes, routes: routes,
                bytesToStart: traffic.bytes / self.streams, bytesPerChange: bytes / self.streams / self.rounds,
                memoryPerStream: Self.difference(before?.memory, steady?.memory).map { Int($0) / self.streams },
                secondsToStart: Self.difference(before?.seconds, steady?.seconds),
                secondsPerChange: Self.difference(steady?.seconds, end?.seconds).map { $0 / Double(self.rounds) },
                secondsPerRoute: Self.difference(end?.seconds, routed?.seconds).map { $0 / Double(self.rounds) })
        }
    }

    /// Makes one change after another, and waits until all streams have accepted it.
    /// - Parameter start: the numbers after it tell the changes apart.
    private func change(
        _ board: AdsBoard, from start: Int, _ make: (Int) async throws -> Void
    ) async throws -> AdsChanges {
        var changes = AdsChanges()
        for number in (start + 1)...(start + self.rounds) {
            board.expect(number)
            let begun = ContinuousClock.now
            try await make(number)
            try await self.wait("have accepted change \(number)") { board.changed }
            let times = board.times.map { $0 - begun }.sorted()
            changes.first.append(times[0])
            changes.last.append(times[times.count - 1])
            changes.all += times
        }
        return changes.sorted
    }

    private static func difference(_ before: Double?, _ after: Double?) -> Double? {
        guard let before, let after else { return nil }
        return after - before
    }

    private func wait(_ what: String, _ count: () -> Int) async throws {
        let end = ContinuousClock.now + .seconds(self.timeout)
        while count() < self.streams {
            if ContinuousClock.now > end {
                throw AdsFailure("only \(count()) of \(self.streams) streams \(what) after \(self.timeout) s")
            }
            try await Task.sleep(for: .milliseconds(1))
        }
    }

    // MARK: - Registrations

    private static func proxyID(_ number: Int) -> String { "ads-web-\(number)-sidecar-proxy" }

    private func registerProxy(_ number: Int, _ client: WebClient) async throws {
        try await self.put(
            "/v1/agent/service/register",
            """
            {"ID":"\(Self.proxyID(number))","Name":"ads-web-sidecar-proxy","Kind":"connect-proxy","Port":\(10_000 + number),
             "Proxy":{"DestinationServiceName":"ads-web","LocalServicePort":80,
              "Upstreams":[{"DestinationName":"ads-api","LocalBindPort":\(30_000 + number)}\(self.upstream(number))]}}
            """, client)
    }

    private static func service(_ number: Int) -> String { "ads-service-\(number)" }

    private func upstream(_ number: Int) -> String {
        if self.services == 0 { return "" }
        return
            #",{"DestinationName":"\#(Self.service(number % self.services))","LocalBindPort":\#(50_000 + number % 10_000)}"#
    }

    /// Gives the service a route that writes `/NUMBER` into paths.
    private func route(_ service: String, to number: Int, _ client: WebClient) async throws {
        let match = #"{"HTTP":{"PathPrefix":"/old/"}}"#
        try await self.put(
            "/v1/config",
            #"{"Kind":"service-router","Name":"\#(service)","Routes":[{"Match":\#(match),"Destination":{"PrefixRewrite":"/\#(number)"}}]}"#,
            client)
    }

    /// Registers the single instance of the upstream on a node that has no agent.
    private func move(to port: Int, _ client: WebClient) async throws {
        try await self.put(
            "/v1/catalog/register",
            """
            {"Node":"ads-node","Address":"127.0.0.2","Service":{"ID":"ads-api-sidecar-proxy","Service":"ads-api-sidecar-proxy",
             "Kind":"connect-proxy","Port":\(port),"Proxy":{"DestinationServiceName":"ads-api"}}}
            """, client)
    }

    private func put(_ path: String, _ body: String, _ client: WebClient) async throws {
        var request = WebRequest("PUT", try WebURL("http://\(self.http)\(path)"))
        request.body = ByteBuffer(string: body)
        request.timeout = .seconds(10)
        let answer = try await client.send(request)
        let text = String(buffer: try await answer.body.collect(upTo: 65_536))
        guard answer.status == .ok else { throw AdsFailure("PUT \(path): \(answer.status.code) \(text)") }
    }
}

struct AdsFailure: Error, CustomStringConvertible {
    var description: String
    init(_ description: String) { self.description = description }
}

/// The resources that a process has used so far, see proc(5).
private struct ProcessUse {
    /// The resident memory in bytes.
    var memory = 0.0
    /// The processor time in seconds, summed over all processors.
    var seconds = 0.0

    init(_ pid: Int) {
        guard let stat = try? String(contentsOfFile: "/proc/\(pid)/stat", encoding: .utf8),
            let end = stat.lastIndex(of: ")")
        else { return }
        // A program's name may contain spaces. After it and the state, the numbers begin with the fourth field.
        let fields = stat[end...].split(separator: " ").compactMap { Double($0) }
        guard fields.count > 20 else { return }
        self.seconds = (fields[10] + fields[11]) / Double(sysconf(Int32(_SC_CLK_TCK)))
        self.memory = fields[20] * Double(sysconf(Int32(_SC_PAGESIZE)))
    }
}

/// How long changes took to the first stream, to the last one, and to each.
struct AdsChanges {
    var first: [Duration] = []
    var last: [Duration] = []
    var all: [Duration] = []

    var sorted: AdsChanges { AdsChanges(first: self.first.sorted(), last: self.last.sorted(), all: self.all.sorted()) }
}

struct AdsReport {
    var streams: Int
    var rounds: Int
    var changes: AdsChanges
    /// Nil if no routes were changed.
    var routes: AdsChanges?
    var bytesToStart: Int
    var bytesPerChange: Int
    var memoryPerStream: Int?
    var secondsToStart: Double?
    var secondsPerChange: Double?
    var secondsPerRoute: Double?

    private static func milliseconds(_ times: [Duration], _ quantile: Double) -> Double {
        let time = times[min(times.count - 1, Int(Double(times.count) * quantile))]
        return (time / .milliseconds(1) * 100).rounded() / 100
    }

    private var numbers: [(name: String, about: String, value: Double)] {
        var numbers: [(name: String, about: String, value: Double)] = [
            (
                "all_ms_p50", "ms until all streams have accepted a change, half of the changes",
                Self.milliseconds(self.changes.last, 0.5)
            ),
            ("all_ms_max", "ms, the slowest change", Self.milliseconds(self.changes.last, 1)),
            ("first_ms_p50", "ms until the first stream has", Self.milliseconds(self.changes.first, 0.5)),
            ("stream_ms_p50", "ms for one stream, half of them", Self.milliseconds(self.changes.all, 0.5)),
            ("stream_ms_p99", "ms for one stream, 99 of 100", Self.milliseconds(self.changes.all, 0.99)),
            ("start_bytes", "bytes a stream gets at its start", Double(self.bytesToStart)),
            ("change_bytes", "bytes a stream gets for a change", Double(self.bytesPerChange)),
        ]
        if let memoryPerStream {
            numbers.append(("stream_memory", "bytes of memory a stream", Double(memoryPerStream)))
        }
        if let secondsToStart { numbers.append(("start_cpu_s", "CPU seconds to start all streams", secondsToStart)) }
        if let secondsPerChange { numbers.append(("change_cpu_s", "CPU seconds for a change", secondsPerChange)) }
        if let routes {
            numbers.append(
                (
                    "routes_ms_p50", "ms until all have accepted a route, half of them",
                    Self.milliseconds(routes.last, 0.5)
                ))
            numbers.append(("routes_ms_max", "ms, the slowest route", Self.milliseconds(routes.last, 1)))
            if let secondsPerRoute { numbers.append(("route_cpu_s", "CPU seconds for a route", secondsPerRoute)) }
        }
        return numbers
    }

    var text: String {
        (["\(self.streams) streams, \(self.rounds) changes"] + self.numbers.map { "  \($0.value) \($0.about)" })
            .joined(separator: "\n")
    }

    var json: String {
        let fields =
            [("streams", Double(self.streams)), ("rounds", Double(self.rounds))]
            + self.numbers.map { ($0.name, $0.value) }
        return "{" + fields.map { "\"\($0.0)\":\($0.1)" }.joined(separator: ",") + "}"
    }
}
