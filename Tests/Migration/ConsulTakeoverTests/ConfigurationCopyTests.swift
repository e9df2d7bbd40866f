import ConsulTakeover
import Testing

/// In the samples, `PATH` must move, `SECRET` must go, and all else must stay.
struct ConfigurationCopyTests {
    private var copy: ConfigurationCopy { .init { $0.replacing("/old", with: "/new") } }

    private func before(_ text: String) -> String {
        text.replacing("PATH", with: "/old").replacing("SECRET", with: "s3")
    }
    private func after(_ text: String) -> String { text.replacing("PATH", with: "/new").replacing("SECRET", with: "") }

    @Test(arguments: [
        #"{"node_meta": {"größe": "/old"}, "data_dir": "PATH", "acl": {"tokens": {"master": "SECRET", "agent": "s3"}}}"#,
        #"{"services": [{"Meta": {"a": "/old"}, "tags": ["/old"], "check": {"args": ["PATH/run"], "notes": "/old"}}]}"#,
        "\u{FEFF}acl_master_token = \"SECRET\"\r\nnode_meta { a = \"/old\" }\r\nca_file = \"PATH/ca\" # ours\r\n",
        "acl { enabled = true }\nacl { tokens { initial_management = \"SECRET\" } }\n",
        "check {\n notes = <<END\n/old\nEND\n}\ncheck { args = [\"PATH\"] }\ncheck { notes = \"/old\" }\n",
        #"["PATH"]"#,
    ])
    func aFileKeepsItsTextAndLosesTheManagementToken(sample: String) {
        let (text, isParsed): (String, Bool) = self.copy.file(self.before(sample))
        #expect(text == self.after(sample))
        #expect(isParsed)
    }

    @Test(arguments: [
        #"{"node_meta": {"a": "/old"}, "acl": {"tokens": {"master" : "SECRET", "agent": "s3""#,
        "acl { tokens { initial_management = \"SECRET\" } }\nnode_meta { a = \"/old\"\n",
        "acl_master_token = \"SECRET\nnode_meta { a = \"/old\" }\n",
        #"acl { tokens { master = "" agent = "s3""#,
        #"database { master = "db1""#,
    ])
    func anInvalidFileIsReportedAndLosesOnlyTheManagementToken(sample: String) {
        let (text, isParsed): (String, Bool) = self.copy.file(self.before(sample))
        #expect(text == self.after(sample))
        #expect(!isParsed)
    }

    @Test func flagsFollowTheSameRules() {
        let words: [String] = [
            "-node-meta", "a:/old", "--node-meta=b:/old", "-config-dir", "PATH", #"-hcl=acl_master_token = "SECRET""#,
            "-hcl", #"node_meta { a = "/old" }"#, "-data-dir=PATH",
        ]
        let copied: [String] = self.copy.arguments(words.map(self.before))
        let expected: [String] = words.map(self.after)
        #expect(copied == expected)
    }
}
