import AWS
import Foundation
import NIOCore
import ServerDiscovery
import Synchronization
import Units
import WebClient

/// Answers the requests of a search in place of the network. Each service has an address on loopback all the same, and no
/// test can leave one out.
final class FakeCloud: Sendable {
    typealias Answer = @Sendable (WebRequest) async throws -> (Int, String)
    private let seen = Mutex<[WebRequest]>([])
    private let answer: Answer

    static let keys = ["AWS_ACCESS_KEY_ID": "ID-OF-ENV", "AWS_SECRET_ACCESS_KEY": "CANARY", "AWS_REGION": "eu-west-1"]

    init(_ answer: @escaping Answer = { _ in (200, instances(["127.0.0.1"])) }) { self.answer = answer }

    var requests: [WebRequest] { self.seen.withLock { $0 } }

    /// The id and the region of the last signature.
    var signer: String {
        let scope = self.requests.last?.headers.first(name: "Authorization")?.split(separator: "=").dropFirst().first
        let parts = (scope ?? "").split(separator: "/")
        return parts.count > 2 ? "\(parts[0]) \(parts[2])" : ""
    }

    func surroundings(_ variables: [String: String] = FakeCloud.keys) -> Surroundings {
        let places = [
            "AWS_ENDPOINT_URL": "http://127.0.0.1:1", "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:2/",
        ]
        var surroundings = Surroundings(
            variables: places.merging(variables) { $1 }, containerService: "http://127.0.0.1:3"
        ) { request, _ in
            self.seen.withLock { $0.append(request) }
            let (status, text) = try await self.answer(request)
            return (status, Array(text.utf8))
        }
        // 2015-08-30T12:36:00Z
        surroundings.wallTime = { CivilTime(secondsSince1970: 1_440_938_160) }
        return surroundings
    }

    /// The addresses with commas between them, or the error.
    func find(_ more: String = "", _ variables: [String: String] = FakeCloud.keys) async -> String {
        await found("provider=aws tag_key=k tag_value=v " + more, self.surroundings(variables))
    }
}

/// The addresses with commas between them, or the error.
func found(_ item: String, _ surroundings: Surroundings = FakeCloud().surroundings()) async -> String {
    do {
        return try await JoinItem(item).addresses(JoinPorts(server: 8300), surroundings).joined(separator: ",")
    } catch {
        return "\(error)"
    }
}

/// An answer of `DescribeInstances`.
func instances(_ addresses: [String], more: String = "", next: String = "") -> String {
    let items = addresses.map { "<item><privateIpAddress>\($0)</privateIpAddress>\(more)</item>" }.joined()
    return """
        <?xml version="1.0" encoding="UTF-8"?>
        <DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
          <reservationSet><item><groupSet/><instancesSet>\(items)</instancesSet></item></reservationSet>
          <nextToken>\(next)</nextToken>
        </DescribeInstancesResponse>
        """
}

extension WebRequest {
    var text: String { String(buffer: self.body) }
}

/// Calls `body` with a folder that has these files.
func withFolder(_ files: [String: String], _ body: (String) async throws -> Void) async throws {
    let folder = FileManager.default.temporaryDirectory.appendingPathComponent("discovery-\(UUID())")
    try FileManager.default.createDirectory(
        at: folder.appendingPathComponent(".aws"), withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(at: folder) }
    for (name, text) in files { try Data(text.utf8).write(to: folder.appendingPathComponent(name)) }
    try await body(folder.path)
}
