import AgentConfig
import HTTPAPI
import LocalAgent
import Testing
import Units

/// Tests the keys for the PID file, the log file, the search for servers and the clients of a node.
@Suite struct ProcessKeysTests {
    @Test func itsFlagsAndKeysAreRead() throws {
        let hcl = """
            http_config { response_headers { X-Frame-Options = "DENY" } }
            limits { http_max_conns_per_client = 7 }
            discard_check_output = true
            tagged_addresses { rack = "10.9.9.9" }
            """
        let made = try load(
            "-dev", "-pid-file", "/run/p", "-log-file", "/log/", "-log-rotate-bytes", "100", "-log-rotate-duration=1h",
            "-log-rotate-max-files", "-1", "-retry-max", "3", "-retry-interval", "2s", "-allow-write-http-from",
            "10.0.0.0/8", "-allow-write-http-from=fd00::/8", "-hcl", hcl)
        #expect(made.pidFile == "/run/p" && made.retryMax == 3 && made.retryInterval == .seconds(2))
        #expect(made.logFile.path == "/log/" && made.logFile.rotateBytes == 100 && made.logFile.maximumFiles == -1)
        #expect(made.logFile.rotateDuration == .seconds(3600))
        #expect(made.allowWriteFrom == ["10.0.0.0/8", "fd00::/8"])
        #expect(made.http.responseHeaders.map { "\($0.name): \($0.value)" } == ["X-Frame-Options: DENY"])
        #expect(made.http.maximumConnectionsPerClient == 7 && made.local.discardsCheckOutput)
        #expect(made.taggedAddresses == ["rack": "10.9.9.9"] && made.warnings.isEmpty)
    }

    @Test func whatCannotCountIsRefused() {
        #expect(
            complaint("-dev", "-allow-write-http-from", "10.0.0.1")
                == "http_config.allow_write_http_from: must be ranges such as 10.0.0.0/8, not 10.0.0.1")
        #expect(complaint("-dev", "-retry-interval", "0s") == "retry_interval: must be positive")
        for (name, why) in [("a b", "\"a b\" is not a valid header name"), ("Date", "Date is set by the agent itself")]
        {
            let text = complaint("-dev", "-hcl", "http_config { response_headers = { \"\(name)\" = \"1\" } }")
            #expect(text.hasSuffix("http_config.response_headers: \(why)"), "\(text)")
        }
    }
}
