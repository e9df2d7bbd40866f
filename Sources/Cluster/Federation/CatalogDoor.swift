import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import SwiftProtobuf
import Threads
import Transport
import Units

/// Decides which views another datacenter gets.
public enum ViewGrant {
    /// Nil if the request may be answered.
    /// - Parameter asker: nil for a mode that this version does not know.
    public static func denial(of request: PeerViewRequest, by asker: AccessMode?, at own: AccessMode) -> String? {
        if own != .off, asker ?? .off == .off {
            return "a datacenter with access control gives no views to one without it"
        }
        if own == .deny, asker != .deny {
            return
                "a datacenter with the default_policy deny gives no views to one with allow, so DNS, failover and proxies "
                + "can't find its services: set acl.default_policy to deny in both"
        }
        let topics: [ViewTopic?] =
            request.compared.isEmpty
            ? [ViewTopic(kind: request.kind, key: Array(request.key))]
            : request.compared.map { ViewTopic(kind: $0.kind, key: Array($0.key)) }
        return topics.allSatisfy { $0?.crossesLinks == true } ? nil : "another datacenter may follow only the catalog"
    }
}

/// Answers the requests of `FarCatalog`.
struct CatalogDoor: Sendable {
    let links: DatacenterLinks
    let resolve: LinkDoor.Resolver
    /// In bytes. One link gets half, which is enough for all views of seven servers.
    let held = Quota(limit: 768 << 20)

    func answer(_ request: PeerHTTPRequest, from datacenter: String) async -> PeerResponse {
        guard request.headers.count == 1, let token = request.headers.first?.value, request.body.count <= 2 << 20 else {
            return Self.malformed
        }
        let size: Int = 4096 + 2 * request.body.count + request.target.utf8.count + token.utf8.count
        guard let room = self.held.reserve(size, for: Owner(address: "", node: datacenter)) else {
            return .failure(.tooMany, "\(datacenter) follows too many views")
        }
        defer { withExtendedLifetime(room) {} }
        if LinkMethod(rawValue: request.method) == .dns {
            guard let question = try? PeerDNSRequest(serializedBytes: Array(request.body)) else {
                return Self.malformed
            }
            return Self.response(await self.resolve(question, token, datacenter))
        }
        guard let view = try? PeerViewRequest(serializedBytes: Array(request.body)) else { return Self.malformed }
        if let denial = ViewGrant.denial(of: view, by: AccessMode(rawValue: request.target), at: self.links.access) {
            return .failure(.denied, denial)
        }
        let response: PeerResponse = await self.links.ports.answer(view: view, from: datacenter)
        guard response.error.isEmpty else { return response }
        guard let body: [UInt8] = try? response.view.serializedBytes() else {
            return .failure(.tooLarge, "there are too many rows")
        }
        return Self.response(body)
    }

    private static var malformed: PeerResponse { .failure(.invalid, "the request is malformed") }

    private static func response(_ body: [UInt8]) -> PeerResponse {
        var response = PeerResponse()
        response.http.status = 200
        response.http.body = Data(body)
        return response
    }
}
