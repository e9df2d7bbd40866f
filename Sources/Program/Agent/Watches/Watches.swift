import APIClient
import AgentConfig
import HTTPAPI
import Logging
import NIOCore
import NIOSSL
import Protocol
import Synchronization
import Units
import WebClient

/// Runs the watches of the configuration. Each has its own task and sends its requests to this agent.
final class Watches: NodePart {
    private let http: HTTPAPI
    private let logger: Logger
    private let first: [WatchDefinition]
    private let running = Mutex<[(definition: WatchDefinition, task: Task<Void, Never>)]>([])

    init(_ node: NodeContext, http: HTTPAPI) {
        self.http = http
        self.logger = node.logger
        self.first = node.configuration.watches
    }

    func start() { self.set(self.first) }

    func prepareReload(to new: AgentConfiguration) -> ReloadStep? { { self.set(new.watches) } }

    /// Starts new watches and ends removed ones. An unchanged watch keeps its state, so its handler does not run again
    /// for the same result.
    private func set(_ wanted: [WatchDefinition]) {
        self.running.withLock { running in
            var before = running
            running = wanted.map { definition in
                if let place = before.firstIndex(where: { $0.definition == definition }) {
                    return before.remove(at: place)
                }
                return (definition, Task { await self.loop(definition).run() })
            }
            for gone in before { gone.task.cancel() }
        }
    }

    /// Ends all watches and the handlers that they run.
    func stop(_ stage: StopStage) async {
        guard stage == .work else { return }
        let all = self.running.withLock { running in
            defer { running = [] }
            return running
        }
        for watch in all { watch.task.cancel() }
        for watch in all { await watch.task.value }
    }

    private func loop(_ definition: WatchDefinition) -> WatchLoop {
        let http = self.http
        let logger = self.logger
        let title = definition.title
        return WatchLoop(
            definition,
            ask: { target in
                var request = PeerHTTPRequest()
                request.method = "GET"
                request.target = target
                if !definition.token.isEmpty {
                    var header = PeerHeader()
                    header.name = "X-Consul-Token"
                    header.value = definition.token
                    request.headers = [header]
                }
                let answer = await http.respond(to: request)
                return AgentReply(
                    status: Int(answer.status), headers: answer.headers.map { ($0.name, $0.value) },
                    body: [UInt8](answer.body))
            },
            handle: { index, json in
                await Self.handle(definition, index, json, logger)
                return true
            },
            complain: { reason, retry in
                logger.error(
                    "a watch failed",
                    metadata: ["watch": "\(title)", "error": "\(reason)", "retry": "\(GoDuration.format(retry))"])
                return true
            })
    }

    private static func handle(
        _ definition: WatchDefinition, _ index: UInt64, _ json: [UInt8], _ logger: Logger
    ) async {
        do {
            switch definition.handler {
            case .none:
                break
            case .script(let words):
                let result = try await WatchScript(words).run(index: index, json: json)
                if let failure = result.failure { throw WatchFailure("\(words[0]): \(failure): \(result.output)") }
                logger.debug(
                    "ran a watch's handler",
                    metadata: ["watch": "\(definition.title)", "output": "\(result.output)"])
            case .http(let handler):
                try await self.send(handler, index, json)
                logger.debug("sent a request to a watch's handler", metadata: ["watch": "\(definition.title)"])
            }
        } catch {
            if Task.isCancelled { return }
            logger.error(
                "a watch's handler failed", metadata: ["watch": "\(definition.title)", "error": "\(error)"])
        }
    }

    private static func send(_ handler: WatchDefinition.HTTPHandler, _ index: UInt64, _ json: [UInt8]) async throws {
        var request = WebRequest(handler.method, try WebURL(handler.path))
        request.headers.add(name: "Content-Type", value: "application/json")
        for (name, values) in handler.header.sorted(by: { $0.key < $1.key }) {
            request.headers.remove(name: name)
            for value in values { request.headers.add(name: name, value: value) }
        }
        request.headers.replaceOrAdd(name: "X-Consul-Index", value: "\(index)")
        request.body = ByteBuffer(bytes: json + [UInt8(ascii: "\n")])
        request.timeout = .nanoseconds(Int64(clamping: handler.timeout.rawValue))
        var settings = WebClient.Settings()
        settings.followsRedirects = true
        settings.proxies = .ofProcess
        if handler.skipVerify { settings.tls.certificateVerification = .none }
        let answer = try await WebClient(settings: settings).send(request)
        let beginning = try await self.beginning(of: answer.body)
        guard (200..<300).contains(answer.status.code) else {
            throw WatchFailure("the response has status \(answer.status.code): \(beginning)")
        }
    }

    /// Reads the whole body but keeps only its first 512 bytes, for an error message.
    private static func beginning(of body: WebBody) async throws -> String {
        var kept: [UInt8] = []
        for try await piece in body where kept.count < 512 { kept += piece.readableBytesView.prefix(512 - kept.count) }
        return String(decoding: kept, as: UTF8.self)
    }
}
