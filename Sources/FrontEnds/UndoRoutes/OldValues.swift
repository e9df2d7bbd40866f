import ClusterAPI
import HTTPAPI
import JSON
import OperatorRoutes
import Protocol
import Registry
import Undo
import Units

/// Reads old values. A server that is new, or that got a snapshot, lacks some that the others have. It then passes the
/// request to the server that lacks the fewest.
enum OldValues {
    enum Reading {
        case here(VersionList)
        case answered(APIResponse)
    }

    /// A server sends it to another one. `loss` asks only for the last index that the other one lacks.
    static let parameter: String = "relayed"
    private static let probeTime: Nanoseconds = .seconds(1)

    static func read(
        _ query: VersionQuery, at path: String, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> Reading {
        var probe: VersionQuery = query
        probe.limit = 0
        if request.query[Self.parameter] == "loss" {
            let loss: VersionLoss? = try await JournalReading.versions(probe, api, request).loss
            return .answered(.text(200, "\(loss?.index.rawValue ?? 0)"))
        }
        let list: VersionList = try await JournalReading.versions(query, api, request)
        guard let loss = list.loss, loss.cause == .unseen || loss.cause == .off, !request.query.has(Self.parameter),
            let response = await self.relay(lacking: loss.index, path, try api.server, api, request)
        else { return .here(list) }
        return .answered(response)
    }

    private static func relay(
        lacking own: LogIndex, _ path: String, _ server: any ServerAPI, _ api: HTTPAPI, _ request: APIRequest
    ) async -> APIResponse? {
        let query: String = self.query(of: request)
        var question: PeerHTTPRequest = api.question("\(path)?\(query)\(Self.parameter)=loss", for: request)
        let addresses: [String] = await server.peerAddresses()
        let best: (lacks: UInt64, address: String) = await withTaskGroup(of: (UInt64, String).self) {
            [question] group in
            for address in addresses {
                group.addTask {
                    let answer: PeerHTTPResponse? = await server.ask(
                        question, ofServerAt: address, timeout: Self.probeTime)
                    guard let answer, answer.status == 200 else { return (.max, address) }
                    return (UInt64(String(decoding: answer.body, as: UTF8.self)) ?? .max, address)
                }
            }
            return await group.reduce((UInt64.max, "")) { $1.0 < $0.0 ? $1 : $0 }
        }
        guard best.lacks < own.rawValue else { return nil }
        question.target = "\(path)?\(query)\(Self.parameter)"
        question.headers.append(PeerHeader(ForwardedHeader.parts, ""))
        let other = OneServer(server, address: best.address)
        guard let answer = try? await other.forward(question, retry: .never, timeout: api.settings.writeTimeout)
        else { return nil }
        let response: APIResponse = api.decode(answer, from: other)
        return [200, 400, 403].contains(response.status) ? response : nil
    }

    /// The parameters for another server of this datacenter. Each ends with `&`.
    static func query(of request: APIRequest) -> String {
        request.query.parameters.filter { !["dc", "datacenter", "token"].contains($0.name) }
            .map { "\($0.name)=\(PercentEncoding.of($0.value))&" }.joined()
    }

    static func missing(_ loss: VersionLoss) -> MissingValues {
        let reason: String =
            switch loss.cause {
            case .expired: "they are older than journal_retention"
            case .evicted: "they did not fit into journal_value_bytes"
            case .unseen: "no reachable server has recorded them"
            case .restored: "a backup replaced the state then"
            case .off: "journal_value_bytes is 0"
            }
        return MissingValues(Until: RFC3339.format(loss.time), Reason: reason)
    }
}

/// A large response comes in parts, each from the same server.
private final class OneServer: HTTPForwarder {
    private let server: any ServerAPI
    private let address: String

    init(_ server: any ServerAPI, address: String) { (self.server, self.address) = (server, address) }

    func forward(
        _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds
    ) async throws(ClusterError) -> PeerHTTPResponse {
        guard let answer = await self.server.ask(request, ofServerAt: self.address, timeout: timeout) else {
            throw .refused(.unavailable, "the server with the old values does not respond")
        }
        return answer
    }
}
