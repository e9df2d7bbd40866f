import AWS
import JSON

// The calls that find the machines. `AWSSession` ends a row of pages that has no end.
extension AWSQuery {
    /// EC2's `DescribeInstances`.
    func instances(_ session: inout AWSSession) async throws -> [String] {
        let field =
            switch self.addressType {
            case .privateV4: "privateIpAddress"
            case .publicV4: "ipAddress"
            case .publicV6: "networkInterfaceSet/item/ipv6AddressesSet/item/ipv6Address"
            }
        let path = "DescribeInstancesResponse/reservationSet/item/instancesSet/item/" + field
        var (hosts, page): ([String], String?) = ([], nil)
        repeat {
            var form = [
                ("Version", "2016-11-15"), ("MaxResults", "200"),
                ("Filter.1.Name", "tag:" + self.tagKey), ("Filter.1.Value.1", self.tagValue),
                ("Filter.2.Name", "instance-state-name"), ("Filter.2.Value.1", "running"),
            ]
            if let page { form.append(("NextToken", page)) }
            let answer = try await session.call("DescribeInstances", form: form)
            hosts += answer[path]
            page = answer["DescribeInstancesResponse/nextToken"].first
        } while page != nil
        return hosts
    }

    /// ECS can't filter by tags, so this reads all running tasks.
    func tasks(_ session: inout AWSSession) async throws -> [String] {
        let clusters =
            if let cluster = self.cluster { [cluster] } else {
                try await Self.list("ListClusters", "clusterArns", [:], &session)
            }
        var hosts: [String] = []
        for cluster in clusters {
            var filter: [String: JSONValue] = ["cluster": .string(cluster), "desiredStatus": .string("RUNNING")]
            filter["family"] = self.family.map { .string($0) }
            let tasks = try await Self.list("ListTasks", "taskArns", filter, &session)
            // ECS describes at most 100 tasks at once.
            for start in stride(from: 0, to: tasks.count, by: 100) {
                let some = JSONValue.array(tasks[start...].prefix(100).map { .string($0) })
                let answer = try await session.call(
                    "DescribeTasks",
                    json: ["cluster": .string(cluster), "include": .array([.string("TAGS")]), "tasks": some])
                hosts += (answer["tasks"]?.elements ?? []).compactMap { self.address(ofTask: $0.fields) }
            }
        }
        return hosts
    }

    /// Nil for a task that is not wanted, or has no network interface of its own.
    private func address(ofTask task: [String: JSONValue]) -> String? {
        let isTagged = (task["tags"]?.elements ?? []).map(\.fields).contains {
            $0["key"]?.text == self.tagKey && $0["value"]?.text ?? "" == self.tagValue
        }
        guard isTagged, task["desiredStatus"]?.text == "RUNNING" else { return nil }
        let details = (task["attachments"]?.elements ?? []).flatMap { $0.fields["details"]?.elements ?? [] }
        return details.map(\.fields).first { $0["name"]?.text == "privateIPv4Address" }?["value"]?.text
    }

    /// The texts in `field` of all pages.
    private static func list(
        _ action: String, _ field: String, _ filter: [String: JSONValue], _ session: inout AWSSession
    ) async throws -> [String] {
        var (names, body): ([String], [String: JSONValue]) = ([], filter)
        repeat {
            let answer = try await session.call(action, json: body)
            names += (answer[field]?.elements ?? []).compactMap(\.text)
            body["nextToken"] = answer["nextToken"]?.text.flatMap { $0.isEmpty ? nil : .string($0) }
        } while body["nextToken"] != nil
        return names
    }
}
