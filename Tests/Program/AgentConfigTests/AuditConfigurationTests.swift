import AgentConfig
import Audit
import Testing
import Units

@Suite struct AuditConfigurationTests {
    @Test func theKeysOfConsulEnterpriseWork() throws {
        let text = """
            audit {
              enabled = true
              sink "My sink" {
                type = "file", format = "json", path = "/var/log/audit.json", delivery_guarantee = "best-effort"
                rotate_duration = "12h", rotate_max_files = 15, rotate_bytes = 25165824, mode = "0640"
              }
            }
            """
        var expected = AuditSettings()
        expected.path = "/var/log/audit.json"
        expected.rotateDuration = .seconds(12 * 3600)
        (expected.maximumFiles, expected.rotateBytes, expected.mode) = (15, 25_165_824, 0o640)
        #expect(try load("-dev", "-hcl", text).audit == expected)
    }

    @Test func withoutEnabledThereIsNoFile() throws {
        #expect(try load("-dev").audit == nil)
        #expect(try load("-dev", "-hcl", #"audit { enabled = false, sink "a" { path = "b" } }"#).audit == nil)
    }

    @Test(arguments: [
        ("", "audit.sink"), (#"sink "a" { type = "file" }"#, "audit.sink.a.path"),
        (#"sink "a" { path = "b", delivery_guarantee = "strict" }"#, "must be best-effort or enforced, not strict"),
        (#"sink "a" { path = "b", mode = "0444" }"#, "audit.sink.a.mode"),
        (#"sink "a" { path = "b", type = "syslog" }"#, "must be file, not syslog"),
        (#"sink "a" { path = "b", rotate_bytes = -1 }"#, "audit.sink.a.rotate_bytes"),
        (#"sink "a" { path = "b" } sink "b" { path = "c" }"#, "must be one block, but there are 2"),
    ])
    func mistakesAreNamed(sink: String, expected: String) {
        let found = complaint("-dev", "-hcl", "audit { enabled = true \(sink) }")
        #expect(found.contains(expected), "\(found)")
    }
}
