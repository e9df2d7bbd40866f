import AgentConfig
import Replica
import Testing

@Suite("What the declaration of a key decides")
struct DeclaredKeyTests {
    @Test(arguments: [
        ("check_output_max_size = 1048576", "accepted"),
        ("check_output_max_size = 1048577", "check_output_max_size: must be from 1 byte to 1 MiB"),
        ("limits { txn_max_req_len = 0 }", "limits.txn_max_req_len: must be from 1 byte to 14 MiB"),
        ("raft { heartbeat_interval = \"10ms\" }", "accepted"),
        ("raft { heartbeat_interval = \"9ms\" }", "raft.heartbeat_interval: must be at least 10ms"),
        ("dns_config { a_record_limit = -1 }", "dns_config.a_record_limit: must not be negative"),
        (
            "dns_config { recursor_strategy = \"x\" }",
            "dns_config.recursor_strategy: must be sequential or random, not x"
        ),
        ("ports { server = -1 }", "ports.server: can't be turned off"),
        ("alt_domain = \"a..b\"", "alt_domain: must be a domain name, not a..b"),
    ])
    func aValueMustKeepTheRuleOfItsKey(text: String, expected: String) {
        #expect(complaint("-dev", "-hcl", text).hasSuffix(expected))
    }

    @Test func aRuleAlsoHoldsForAValueThatFollowsFromAnotherKey() {
        #expect(complaint("-dev", "-max-query-time", "0s") == "default_query_time: must be positive")
        #expect(
            complaint("-dev", "-hcl", "raft_snapshot_threshold = 1") == "raft.snapshot_threshold: must be at least 16")
    }

    @Test func aMinimumOfZeroIsNamed() throws {
        let warnings: [String] = try load("-dev", "-hcl", #"check_deregister_interval_min = "0s""#).warnings
        #expect(warnings.contains { $0.contains("check_deregister_interval_min") })
    }

    @Test func syslogNeedsAKnownFacility() {
        #expect(complaint("-dev", "-syslog", "-hcl", "syslog_facility = \"LOCAL9\"").hasSuffix("not LOCAL9"))
    }

    @Test func aKeyWinsOverItsAlias() throws {
        #expect(try load("-dev", "-hcl", "raft_snapshot_threshold = 50").replica.snapshotThreshold == 50)
        let both = try load("-dev", "-hcl", "raft { snapshot_threshold = 70 }", "-hcl", "raft_snapshot_threshold = 1")
        #expect(both.replica.snapshotThreshold == 70)
    }

    @Test func aKeyChangesOnlyItsOwnProperty() throws {
        let plain = values(in: try load("-dev"))
        let changed = values(in: try load("-dev", "-hcl", "dns_config { disable_compression = true }"))
        #expect(plain.subtracting(changed) == [".dns.compressesNames = true"])
    }

    @Test func noFlagIsDeclaredTwice() {
        let names = AgentFlags.help.split(separator: "\n").map { $0.split(separator: " ")[0] }
        #expect(Set(names).count == names.count)
    }
}
