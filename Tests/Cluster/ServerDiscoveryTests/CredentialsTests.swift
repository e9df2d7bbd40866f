import AWS
import ServerDiscovery
import Testing
import WebClient

@Suite struct CredentialsTests {
    /// A machine with all services. With `hasTokens`, its metadata service has only version 2, and else only version 1.
    private func machine(hasTokens: Bool = true) -> FakeCloud {
        FakeCloud { request in
            func keys(_ id: String) -> (Int, String) {
                (200, #"{"AccessKeyId": "\#(id)", "SecretAccessKey": "CANARY", "Token": "TOKEN-OF-\#(id)"}"#)
            }
            let target = request.url.target
            if target == "/latest/api/token" {
                let isRight = request.headers.contains(name: "X-aws-ec2-metadata-token-ttl-seconds")
                return hasTokens && isRight && request.method == "PUT" ? (200, "pass") : (404, "")
            }
            if target.hasPrefix("/latest/"), hasTokens, request.headers["X-aws-ec2-metadata-token"] != ["pass"] {
                return (401, "CANARY")
            }
            switch target {
            case "/latest/dynamic/instance-identity/document": return (200, #"{"region": "of-instance"}"#)
            case "/latest/meta-data/iam/security-credentials/": return (200, "role\n")
            case "/latest/meta-data/iam/security-credentials/role": return keys("INSTANCE")
            case "/v4/task": return (200, #"{"TaskARN": "arn:aws:ecs:of-task:1:task/a/b"}"#)
            case "/relative": return keys("TASK")
            case "/full": return request.headers["Authorization"] == ["proof"] ? keys("POD") : (403, "CANARY")
            case "/" where request.text.contains("RoleArn=r&WebIdentityToken=proof&"):
                let xml = """
                    <AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
                    <AccessKeyId>WEB</AccessKeyId><SecretAccessKey>CANARY</SecretAccessKey><SessionToken>t</SessionToken>
                    </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>
                    """
                return (200, xml)
            default: return (200, instances(["127.0.0.1"]))
            }
        }
    }

    private let files = [
        "proof": "proof\n",
        ".aws/credentials": """
        \u{FEFF}[default]\r
        aws_access_key_id = FILE # a remark\r
        ; aws_access_key_id = OLD\r
        aws_secret_access_key=CANARY\r
        [other]\r
        aws_access_key_id = "OTHER"\r
        aws_secret_access_key = CANARY\r
        """,
        ".aws/config": """
        [default]
        aws_access_key_id = LOSES
        [profile other]
        region = of-profile
        [profile assuming]
        role_arn = r
        """,
    ]

    @Test func theFirstSourceThatIsSetUpSigns() async throws {
        try await withFolder(self.files) { folder in
            let sources: [(String, [String: String])] = [
                ("INSTANCE", [:]),
                (
                    "POD",
                    [
                        "AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://127.0.0.1:3/full",
                        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": folder + "/proof",
                    ]
                ),
                ("TASK", ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "/relative"]), ("FILE", ["HOME": folder]),
                ("OTHER", ["AWS_PROFILE": "other"]),
                ("WEB", ["AWS_WEB_IDENTITY_TOKEN_FILE": folder + "/proof", "AWS_ROLE_ARN": "r"]),
                ("ENV", ["AWS_ACCESS_KEY_ID": "ENV", "AWS_SECRET_ACCESS_KEY": "CANARY"]),
            ]
            let cloud = self.machine()
            var variables: [String: String] = [:]
            for (id, more) in sources {
                variables.merge(more) { $1 }
                #expect(await cloud.find("", variables) == "127.0.0.1:8300")
                #expect(cloud.signer == "\(id) of-instance")
            }
            _ = await cloud.find("access_key_id=ITEM secret_access_key=CANARY region=of-item", variables)
            #expect(cloud.signer == "ITEM of-item")
        }
    }

    @Test(arguments: [true, false]) func theRoleOfTheInstanceHasASessionToken(hasTokens: Bool) async {
        let cloud = self.machine(hasTokens: hasTokens)
        #expect(await cloud.find("", [:]) == "127.0.0.1:8300")
        #expect(cloud.requests.last?.headers["X-Amz-Security-Token"] == ["TOKEN-OF-INSTANCE"])
    }

    @Test func theRegionComesFromTheTaskOrAtLastFromTheProfile() async throws {
        try await withFolder(self.files) { folder in
            let cloud = self.machine()
            var variables = ["HOME": folder, "AWS_PROFILE": "other", "AWS_EC2_METADATA_DISABLED": "TRUE"]
            _ = await cloud.find("", variables)
            #expect(cloud.signer == "OTHER of-profile" && cloud.requests.count == 1)
            variables["ECS_CONTAINER_METADATA_URI_V4"] = "http://127.0.0.1:3/v4"
            _ = await cloud.find("", variables)
            #expect(cloud.signer == "OTHER of-task")
        }
    }

    @Test(arguments: [
        (["AWS_EC2_METADATA_DISABLED": "true"], "none of the instance's role: AWS_EC2_METADATA_DISABLED is set"),
        (["AWS_EC2_METADATA_V1_DISABLED": "true"], "none of the instance's role: 127.0.0.1:2: status 404"),
        (["AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://127.0.0.1:3/full"], "127.0.0.1:3: status 403"),
        (["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "/CANARY"], "the response of 127.0.0.1:3 has no credentials"),
        (["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "CANARY"], "must begin with /"),
        (["AWS_PROFILE": "missing"], "has the profile missing"), (["AWS_PROFILE": "assuming"], "can't use role_arn"),
        (["AWS_WEB_IDENTITY_TOKEN_FILE": "/nowhere", "AWS_ROLE_ARN": "r"], "/nowhere: No such file"),
    ])
    func aSourceThatFailsEndsTheSearch(variables: [String: String], part: String) async throws {
        try await withFolder(self.files) { folder in
            let cloud = self.machine(hasTokens: false)
            let said = await cloud.find(
                "region=a", variables.merging(["AWS_CONFIG_FILE": folder + "/.aws/config"]) { $1 })
            #expect(said.contains(part) && !said.contains("CANARY") && cloud.signer.isEmpty, "\(said)")
        }
    }

    @Test func onlyThisMachineMayGiveCredentialsWithoutTLS() {
        #expect(["localhost", "127.0.0.2", "::1"].allSatisfy(AWSHosts.isOnThisMachine))
        #expect(!["127.example", "192.0.2.1", ""].contains(where: AWSHosts.isOnThisMachine))
    }
}
