import AccessPolicy
import Certificates
import ClusterAPI
import HTTPAPI
import JSON
import MeshCA
import Protocol
import Units

/// `/v1/internal/ui/certificates/:service`: the certificates of a service's proxies, for the web interface.
struct IssuedCertificates {
    let mesh: any MeshAPI

    /// Any server may have signed them, so all are asked. `?here` asks only this one.
    func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let service = request.restText
        var newest: [String: JSONValue] = [:]
        func keepNewest(_ node: String, _ before: String, _ after: String) {
            if let known = newest[node]?.fields["NotAfter"]?.text, known >= after { return }
            newest[node] = .object([
                .init(name: "Node", value: .string(node)), .init(name: "NotBefore", value: .string(before)),
                .init(name: "NotAfter", value: .string(after)),
            ])
        }
        for leaf in try self.mesh.requireAuthority().issuedLeaves(of: service) {
            keepNewest(leaf.node, self.text(leaf.notBefore), self.text(leaf.notAfter))
        }
        if try request.flag("here") != true {
            for line in try await self.others(api, request) {
                let fields = line.fields
                if let node = fields["Node"]?.text, let before = fields["NotBefore"]?.text,
                    let after = fields["NotAfter"]?.text
                {
                    keepNewest(node, before, after)
                }
            }
        }
        let lines = newest.filter { request.caller.permits(.read(.node, $0.key)) }.sorted { $0.key < $1.key }.map(
            \.value)
        return .json(request) { writer in writer.array(lines) { $0.value($1) } }
    }

    private func text(_ time: UnixSeconds) -> String {
        RFC3339.format(UInt64(max(0, time.rawValue)) * 1_000_000_000)
    }

    private func others(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> [JSONValue] {
        let question = api.question(
            "/v1/internal/ui/certificates/\(PercentEncoding.of(request.restText))?here", for: request)
        return try await api.server.askOthers(question, timeout: .seconds(2)).flatMap { other in
            other.answer.flatMap { try? JSONValue.parse(Array($0.body)) }?.elements ?? []
        }
    }
}
