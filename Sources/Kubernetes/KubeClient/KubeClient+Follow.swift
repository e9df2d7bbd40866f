import Glibc
import JSON
import KubeMapping
import Logging
import NIOCore
import Units
import WebClient

/// The news about a collection.
public enum KubeChange<Object: KubeObject>: Sendable, Equatable {
    /// The whole collection at one moment. It replaces all that was known.
    case listed([Object])
    /// Added or modified.
    case changed(Object)
    /// Deleted, or no longer selected.
    case deleted(Object)
    /// Changes may be missed until the next `listed`.
    case lost
}

extension KubeClient {
    /// The API server ends a watch after this time. Only this deadline reveals a silent server.
    private static let watchSeconds: Int64 = 30
    private static let pageSize: Int = 50
    private static let mostObjects: Int = 200_000

    /// Lists a collection and watches it, until the task is cancelled. It warns of failures, and tries again.
    /// - Parameters:
    ///   - collection: such as `/api/v1/pods`.
    ///   - receive: gets the changes in order. The watch waits for it.
    public func follow<Object: KubeObject>(
        _ type: Object.Type, at collection: String, labels: String? = nil, fields: String? = nil, logger: Logger,
        receive: @Sendable (KubeChange<Object>) async -> Void
    ) async {
        let path: String =
            "\(collection)?labelSelector=\(PercentEncoding.of(labels ?? ""))&fieldSelector=\(PercentEncoding.of(fields ?? ""))"
        var outage = Outage("watching \(collection)", logger: logger)
        var version: String?
        while !Task.isCancelled {
            let began: ContinuousClock.Instant = .now
            do {
                if let known = version {
                    version = try await self.watch(path, after: known, receive)
                    outage.end()
                    // A server that stops ends each watch at once.
                    try await Task.sleep(until: began + .milliseconds(500))
                } else {
                    let list: (objects: [Object], version: String) = try await self.list(path)
                    version = list.version
                    await receive(.listed(list.objects))
                }
            } catch {
                if Task.isCancelled { return }
                // Not only 410 needs a new list. After a restore of etcd, a watch would wait silently for our version.
                // But a list would add to the load of a server that says 429.
                let status: Int? = (error as? KubeError)?.status
                let isLost: Bool = version != nil && status != 429
                if isLost {
                    version = nil
                    await receive(.lost)
                }
                if isLost, status == 410 {
                    try? await Task.sleep(until: began + .milliseconds(500))
                } else {
                    await outage.pause(after: error)
                }
            }
        }
    }

    /// A list without `resourceVersion` is current, and all its pages show the same moment.
    private func list<Object: KubeObject>(_ path: String) async throws -> (objects: [Object], version: String) {
        var objects: [Object] = []
        var (next, limit): (String, Int) = ("", Self.pageSize)
        for _ in 0..<Self.mostObjects where objects.count < Self.mostObjects {
            let page: JSONValue
            do {
                page = try await self.send(
                    "GET", "\(path)&limit=\(limit)&continue=\(PercentEncoding.of(next))", timeout: .seconds(30))
            } catch {
                guard error as? KubeError == .tooLarge, limit > 1 else { throw error }
                limit = max(limit / 4, 1)
                continue
            }
            guard page["kind"].text?.hasSuffix("List") == true, let version = page["metadata"]["resourceVersion"].text
            else { throw KubeError.unreadable("it is not a list") }
            objects += page["items"].elements.map(Object.init)
            // A selector can leave a page empty that is not the last one.
            next = page["metadata"]["continue"].text ?? ""
            if next.isEmpty { return (objects, version) }
        }
        throw KubeError.unreadable("the list has more than \(Self.mostObjects) objects")
    }

    /// Returns the version from which the next watch goes on.
    private func watch<Object: KubeObject>(
        _ path: String, after version: String, _ receive: @Sendable (KubeChange<Object>) async -> Void
    ) async throws -> String {
        let query: String = "watch=1&allowWatchBookmarks=true&timeoutSeconds=\(Self.watchSeconds)"
        let response: WebResponse = try await self.open(
            "GET", "\(path)&\(query)&resourceVersion=\(PercentEncoding.of(version))", nil, "application/json",
            timeout: .seconds(Self.watchSeconds + 10))
        if response.status != .ok, let refusal = Self.refusal(response, try await Self.read(response)) { throw refusal }
        var version: String = version
        var lines = Lines()
        for try await piece in response.body {
            for line in try lines.add(piece) {
                let event: JSONValue = (try? JSONValue.parseWhole(line)) ?? .null
                let object: JSONValue = event["object"]
                switch event["type"].text {
                case "ADDED", "MODIFIED": await receive(.changed(Object(object)))
                case "DELETED": await receive(.deleted(Object(object)))
                case "BOOKMARK": break
                // An expired version comes this way, after the status 200.
                case "ERROR": throw KubeError(status: Int(object["code"].integer ?? 500), body: object)
                default: throw KubeError.unreadable("a line of a watch is not an event")
                }
                version = object["metadata"]["resourceVersion"].text ?? version
            }
        }
        return version
    }
}

/// Cuts a stream into lines.
private struct Lines {
    private var begun: [UInt8] = []

    mutating func add(_ piece: ByteBuffer) throws(KubeError) -> [[UInt8]] {
        var lines: [[UInt8]] = []
        piece.withUnsafeReadableBytes { bytes in
            var rest: UnsafeRawBufferPointer = bytes
            while let start = rest.baseAddress, let end = memchr(start, 10, rest.count) {
                let count: Int = UnsafeRawPointer(end) - start
                self.begun.append(contentsOf: UnsafeRawBufferPointer(rebasing: rest[..<count]))
                lines.append(self.begun)
                self.begun = []
                rest = UnsafeRawBufferPointer(rebasing: rest[(count + 1)...])
            }
            self.begun.append(contentsOf: rest)
        }
        guard self.begun.count <= KubeClient.mostBytes else { throw .tooLarge }
        return lines
    }
}
