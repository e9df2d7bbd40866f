import AWS
import ServerDiscovery
import Testing
import Units
import WebClient

@Suite struct AWSTests {
    @Test func allPagesOfInstancesAreRead() async {
        let cloud = FakeCloud { request in
            if request.text.hasSuffix("&NextToken=a%26b%3D") { return (200, instances([], next: "c")) }
            if request.text.hasSuffix("&NextToken=c") { return (200, instances(["127.0.0.3"])) }
            return (200, instances(["127.0.0.1", "127.0.0.2"], next: "a&amp;b&#x3D;"))
        }
        #expect(await cloud.find() == "127.0.0.1:8300,127.0.0.2:8300,127.0.0.3:8300")
    }

    @Test(arguments: [("private_v4", "127.0.0.1:8300"), ("public_v4", "127.0.0.2:8300"), ("public_v6", "[::1]:8300")])
    func theTypeChoosesTheAddress(type: String, address: String) async {
        let more = """
            <ipAddress>127.0.0.2</ipAddress>
            <networkInterfaceSet><item><privateIpAddress>127.0.0.9</privateIpAddress>
            <ipv6AddressesSet><item><ipv6Address>::1</ipv6Address></item></ipv6AddressesSet></item></networkInterfaceSet>
            """
        let cloud = FakeCloud { _ in (200, instances(["127.0.0.1"], more: more)) }
        #expect(await cloud.find("addr_type=\(type)") == address)
    }

    /// botocore has computed this signature for the same request. The test with moto compares more of them.
    @Test func theSignatureIsThatOfBotocore() async throws {
        let cloud = FakeCloud()
        let item = #"provider=aws tag_key="a b" tag_value=é+*~ endpoint=http://127.0.0.1:4/a%20b/ "#
        _ = await found(
            item + #"access_key_id=ID secret_access_key=se/cret session_token="t+/=""#, cloud.surroundings())
        let request = try #require(cloud.requests.first)
        #expect(
            request.text == "Action=DescribeInstances&Version=2016-11-15&MaxResults=200&Filter.1.Name=tag%3Aa+b"
                + "&Filter.1.Value.1=%C3%A9%2B%2A~&Filter.2.Name=instance-state-name&Filter.2.Value.1=running")
        #expect(
            request.headers.first(name: "Authorization")
                == "AWS4-HMAC-SHA256 Credential=ID/20150830/eu-west-1/ec2/aws4_request, "
                + "SignedHeaders=content-type;host;x-amz-date;x-amz-security-token, "
                + "Signature=261d5015e60daba1f6392d25e06ac18d0e49efae906474a9dafd70c843998393")
    }

    @Test func tasksAreListedByPagesAndDescribedByHundreds() async {
        @Sendable func task(_ address: String, tag: String = "v", status: String = "RUNNING") -> String {
            """
            {"desiredStatus": "\(status)", "tags": [{"key": "k", "value": "\(tag)"}], "attachments": [{"details": [
            {"name": "subnetId", "value": "a"}, {"name": "privateIPv4Address", "value": "\(address)"}]}]}
            """
        }
        let cloud = FakeCloud { request in
            let isLater = request.text.contains("nextToken")
            switch request.headers.first(name: "X-Amz-Target")?.split(separator: ".").last {
            case "ListClusters": return (200, #"{"clusterArns": ["one"]}"#)
            case "ListTasks":
                let names = (isLater ? 100..<101 : 0..<100).map { "\"t\($0)\"" }.joined(separator: ",")
                return (200, #"{"taskArns": [\#(names)], "nextToken": \#(isLater ? "null" : "\"n\"")}"#)
            default:
                let tasks =
                    request.text.contains(#"["t100"]"#)
                    ? [task("127.0.0.2")]
                    : [task("127.0.0.1"), task("127.0.0.8", tag: "w"), task("127.0.0.9", status: "STOPPED")]
                return (200, #"{"tasks": [\#(tasks.joined(separator: ","))]}"#)
            }
        }
        #expect(await cloud.find("service=ecs") == "127.0.0.1:8300,127.0.0.2:8300")
        #expect(cloud.requests.count == 5)
        _ = await cloud.find("service=ecs ecs_cluster=two ecs_family=f")
        #expect(cloud.requests.dropFirst(5).first?.text == #"{"cluster":"two","desiredStatus":"RUNNING","family":"f"}"#)
    }

    @Test(arguments: [
        (
            403, "<Response><Errors><Error><Code>No</Code><Message>not\nCANARY</Message></Error></Errors></Response>",
            "status 403, No: not <hidden>"
        ),
        (400, #"{"__type": "No", "message": "not ID-OF-ENV"}"#, "status 400, No: not <hidden>"),
        (502, "CANARY", "status 502"), (200, "<html></html>", "check the endpoint"),
        (200, String(instances(["127.0.0.1"]).dropLast(30)), "check the endpoint"),
        (200, String(repeating: "<a>", count: 100), "check the endpoint"),
        (200, instances(["name"]), "no IP address"),
        (200, instances([], next: "again"), "set ecs_cluster and ecs_family"),
    ])
    func aBadAnswerIsAnErrorWithoutSecrets(status: Int, body: String, end: String) async {
        let said = await FakeCloud { _ in (status, body) }.find()
        #expect(said.hasSuffix(end), "\(said)")
    }

    @Test func aSearchHasADeadline() async {
        var surroundings = FakeCloud { _ in
            try await Task.sleep(for: .seconds(600))
            return (200, "")
        }.surroundings()
        surroundings.timeLimit = .milliseconds(50)
        #expect(await found("provider=aws tag_key=k", surroundings) == "AWS has not responded completely within 50ms")
    }

    @Test func theItemsEndpointWinsOverThatOfTheService() async {
        let (cloud, variables) = (
            FakeCloud(), FakeCloud.keys.merging(["AWS_ENDPOINT_URL_EC2": "http://127.0.0.1:5"]) { $1 }
        )
        _ = await cloud.find("", variables)
        _ = await cloud.find("endpoint=http://127.0.0.1:6", variables)
        #expect(cloud.requests.map(\.url.authority) == ["127.0.0.1:5", "127.0.0.1:6"])
    }

    @Test func hostsHaveTheDomainOfTheirRegion() {
        #expect(AWSHosts.name(of: "ec2", in: "eu-west-1", hasIPv6: false) == "ec2.eu-west-1.amazonaws.com")
        #expect(AWSHosts.name(of: "ecs", in: "cn-north-1", hasIPv6: false) == "ecs.cn-north-1.amazonaws.com.cn")
        #expect(AWSHosts.name(of: "ec2", in: "eu-west-1", hasIPv6: true) == "ec2.eu-west-1.api.aws")
    }
}
