import AgentConfig
import Backups
import Testing
import Units

@Suite("The block snapshot_agent")
struct BackupKeysTests {
    private func load(_ block: String) throws -> AgentConfiguration {
        try AgentConfiguration.load(arguments: ["-dev", "-hcl", "snapshot_agent {\n\(block)\n}"])
    }

    @Test func aFileOfConsulsAgentWorksAndItsOtherKeysAreNamed() throws {
        let made = try self.load(
            """
            http_addr = "127.0.0.1:8500"
            snapshot { interval = "10m" lock_key = "lock" }
            local_storage { path = "/backups" }
            backup_destinations { aws_storage = [{ s3_bucket = "bucket" s3_region = "eu-west-1" }] }
            """)
        #expect(made.backups?.place.description == "s3://bucket/consul-snapshot")
        #expect(made.backups?.interval == .seconds(600) && made.backups?.retain == 30)
        for key in ["http_addr", "snapshot.lock_key", "local_storage"] {
            #expect(made.warnings.contains { $0.contains("snapshot_agent.\(key) has no effect") })
        }
    }

    @Test(arguments: [
        "snapshot { retain = 3 }", "azure_blob_storage { container_name = \"c\" }",
        "snapshot { interval = \"0\" }\nlocal_storage { path = \"/backups\" }",
    ])
    func aBlockThatMakesNoBackupsSaysSo(block: String) throws {
        let made = try self.load(block)
        #expect(made.backups == nil && made.warnings.contains { $0.contains("snapshot_agent has no effect") })
    }

    @Test(arguments: [
        ("snapshot { interval = \"10ms\" }", "snapshot.interval"), ("snapshot { retain = -1 }", "snapshot.retain"),
        ("snapshot { retian = 1 }", "snapshot.retain"), ("local_storage { path = \"s3://b\" }", "local_storage.path"),
        ("aws_storage { s3_bucket = \"s3://b/c\" }", "aws_storage.s3_bucket"),
        ("aws_storage { s3_bucket = \"bucket\" s3_region = \"a/b\" }", "aws_storage.s3_region"),
        ("aws_storage { s3_bucket = \"bucket\" s3_endpoint = \"http://a:CANARY@b\" }", "aws_storage.s3_endpoint"),
        ("aws_storage { s3_bucket = \"bucket\" secret_access_key = \"CANARY\" }", "aws_storage"),
    ])
    func aWrongValueIsRefusedByItsKey(block: String, key: String) {
        let text = complaint("-dev", "-hcl", "snapshot_agent {\n\(block)\n}")
        #expect(text.contains("snapshot_agent.\(key)") && !text.contains("CANARY"), "\(text)")
    }
}
