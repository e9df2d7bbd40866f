import AWS
import Units
import WebClient

/// An item `provider=aws`, with the keys of go-discover.
struct AWSQuery: Sendable {
    enum Service: String, Sendable {
        case ec2
        case ecs
    }

    enum AddressType: String, Sendable {
        case privateV4 = "private_v4"
        case publicV4 = "public_v4"
        case publicV6 = "public_v6"
    }

    let tagKey: String
    let tagValue: String
    private var service = Service.ec2
    private(set) var addressType = AddressType.privateV4
    /// The cluster and the family apply only to ECS. Nil for all clusters, or all families.
    private(set) var cluster: String?
    private(set) var family: String?
    private var region: String?
    private var endpoint: WebURL?
    private var credentials: AWSCredentials?

    /// Takes the keys that it uses. What go-discover passes over is only a warning here, so that its files work.
    init(_ pairs: inout ItemPairs, warnings: inout [String]) throws(DiscoveryError) {
        guard let tagKey = pairs.take("tag_key") else {
            throw DiscoveryError("provider=aws needs tag_key and tag_value: the tag that the servers have")
        }
        self.tagKey = tagKey
        self.tagValue = pairs.take("tag_value") ?? ""
        if let text = pairs.take("service") {
            self.service = Service(rawValue: text) ?? .ec2
            if text != self.service.rawValue { warnings.append("service must be ec2 or ecs; Serai takes ec2") }
        }
        if let text = pairs.take("addr_type") {
            if self.service == .ec2 { self.addressType = AddressType(rawValue: text) ?? .privateV4 }
            if text != self.addressType.rawValue {
                warnings.append(
                    "addr_type must be private_v4, or for ec2 public_v4 or public_v6; Serai takes private_v4")
            }
        }
        if self.service == .ecs { (self.cluster, self.family) = (pairs.take("ecs_cluster"), pairs.take("ecs_family")) }
        do throws(AWSError) {
            if let text = pairs.take("region") { self.region = try AWSSession.region(text, from: "region") }
            if let text = pairs.take("endpoint") { self.endpoint = try AWSSession.endpoint(text, from: "endpoint") }
        } catch {
            throw DiscoveryError(error.description)
        }
        let given = ["access_key_id", "secret_access_key", "session_token"].map { pairs.take($0) }
        self.credentials = AWSCredentials(id: given[0], secret: given[1], token: given[2])
        if self.credentials == nil, given.contains(where: { $0 != nil }) {
            warnings.append("the credentials have no effect unless access_key_id and secret_access_key are both set")
        }
    }

    /// The IP addresses of the running instances or tasks that have the tag.
    func hosts(_ surroundings: Surroundings) async throws -> [String] {
        try await withThrowingTaskGroup(of: [String].self) { group in
            group.addTask { try await self.ask(surroundings) }
            group.addTask {
                try await Task.sleep(nanoseconds: surroundings.timeLimit.rawValue)
                throw DiscoveryError("AWS has not responded completely within \(surroundings.timeLimit)")
            }
            defer { group.cancelAll() }
            return try await group.next() ?? []
        }
    }

    private func ask(_ surroundings: Surroundings) async throws -> [String] {
        let machine = AWSMachine(surroundings, settings: "the item")
        let region =
            if let region = self.region { region } else {
                try await machine.region(advice: "add the key region to the item")
            }
        let credentials = if let given = self.credentials { given } else { try await machine.credentials(in: region) }
        let name = self.service.rawValue
        var session = AWSSession(
            url: try self.endpoint ?? AWSSession.endpoint(of: name, in: region, surroundings),
            signer: AWSSigner(credentials: credentials, region: region, service: name), surroundings: surroundings)
        let hosts =
            switch self.service {
            case .ec2: try await self.instances(&session)
            case .ecs: try await self.tasks(&session)
            }
        guard hosts.allSatisfy({ IPAddress($0) != nil }) else {
            throw DiscoveryError("\(session.url.authority) has named an address that is no IP address")
        }
        // This proves nothing: new tags take time to show, and stopped servers are left out.
        if hosts.isEmpty {
            throw DiscoveryError(
                "nothing that runs has this tag and an address of this addr_type in the region \(region)")
        }
        return hosts
    }
}
