import Cryptography
import Foundation
import JSON
import KubeClient
import KubeMapping
import Logging
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing

/// An API server that fails in the ways that the real one can't be made to. Version N has the Services N to N + 4.
private struct FaultyServer {
    static let last = 12
    var random: SeededGenerator
    var version = 1

    static func names(at version: Int) -> Set<String> { Set((version..<version + 5).map(String.init)) }

    static func object(_ name: Int, _ version: Int) -> String {
        #"{"metadata":{"name":"\#(name)","resourceVersion":"\#(version)"}}"#
    }

    mutating func respond(to request: String) -> String {
        func value(_ name: String) -> [Int] {
            let rest = request.components(separatedBy: "&\(name)=").dropFirst().first ?? ""
            return rest.prefix { $0.isNumber || $0 == "-" }.split(separator: "-").compactMap { Int($0) }
        }
        self.version = min(self.version + self.random.below(3), Self.last)
        let fault = self.version < Self.last ? self.random.below(16) : -1
        var body = ""
        if let known = value("resourceVersion").first {
            for next in known + 1..<self.version + 1 {
                body += #"{"type":"DELETED","object":\#(Self.object(next - 1, next - 1))}"# + "\n"
                body += #"{"type":"ADDED","object":\#(Self.object(next + 4, next))}"# + "\n"
            }
            if fault == 0 { body = #"{"type":"ERROR","object":{"code":410}}"# + "\n" }
        } else {
            let (at, from) = (value("continue").first ?? self.version, value("continue").last ?? 0)
            let end = min(from + self.random.below(6), 5)
            let items = (from..<end).map { Self.object(at + $0, at) }.joined(separator: ",")
            let next = end == 5 ? "" : "\(at)-\(end)"
            body = #"{"kind":"ServiceList","metadata":{"resourceVersion":"\#(at)","continue":"\#(next)"},"#
            body += #""items":[\#(items)]}"#
        }
        if fault == 1 { body = self.random.pick(["{}\n", "<html>\n", String(body.prefix(body.count / 2))]) }
        let status = [2: 410, 3: 429, 4: 500][fault] ?? 200
        let wait = status == 429 ? "Retry-After: 1\r\n" : ""
        return "HTTP/1.1 \(status) X\r\n\(wait)Content-Length: \(body.count + (fault == 5 ? 9 : 0))\r\n\r\n\(body)"
    }
}

private final class Responder: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer
    let server: Mutex<FaultyServer>

    init(seed: UInt64) { self.server = Mutex(FaultyServer(random: SeededGenerator(seed: seed))) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let request = String(buffer: self.unwrapInboundIn(data))
        let response = self.server.withLock { $0.respond(to: request) }
        context.writeAndFlush(NIOAny(ByteBuffer(string: response)), promise: nil)
        context.close(promise: nil)
    }
}

private final class Known: Sendable {
    let names = Mutex<Set<String>>([])
}

@Test func aFollowerNeverTakesAPartForTheWholeAndEndsWithTheLastState() async throws {
    let directory = FileManager.default.temporaryDirectory.path + "/" + UUID().uuidString
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: directory) }
    let (key, name) = (PrivateKey.generate(), DistinguishedName([.commonName("unused")]))
    let authority = try Certificate(
        subject: name, publicKey: key.publicKey, notBefore: 0, notAfter: 1, extensions: [.leaf], issuer: name,
        issuerKey: key)
    try authority.pem.write(toFile: directory + "/ca.crt", atomically: true, encoding: .utf8)
    try "token".write(toFile: directory + "/token", atomically: true, encoding: .utf8)
    try await withThrowingDiscardingTaskGroup { group in
        for seed in UInt64(1)...40 { group.addTask { try await follow(seed: seed, directory) } }
    }
}

private func follow(seed: UInt64, _ directory: String) async throws {
    let (responder, known) = (Responder(seed: seed), Known())
    let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .childChannelInitializer { $0.pipeline.addHandler(responder) }.bind(host: "127.0.0.1", port: 0).get()
    defer { listener.close(promise: nil) }
    let client = KubeClient(base: "http://127.0.0.1:\(listener.localAddress?.port ?? 0)", accountDirectory: directory)
    let logger = Logger(label: "") { _ in SwiftLogNoOpLogHandler() }
    let following = Task {
        await client.follow(KubeService.self, at: "/api/v1/services", logger: logger) { change in
            switch change {
            case .listed(let all):
                let names = Set(all.map(\.meta.name))
                #expect((1...FaultyServer.last).map(FaultyServer.names).contains(names), "seed \(seed)")
                known.names.withLock { $0 = names }
            case .changed(let one): known.names.withLock { _ = $0.insert(one.meta.name) }
            case .deleted(let one): known.names.withLock { _ = $0.remove(one.meta.name) }
            case .lost: break
            }
        }
    }
    defer { following.cancel() }
    try await eventually("seed \(seed)") { known.names.withLock { $0 == FaultyServer.names(at: FaultyServer.last) } }
}
