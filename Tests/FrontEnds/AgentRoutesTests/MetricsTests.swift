import APIFixtures
import TestSupport
import Testing

@Suite(.inBothRoles) struct MetricsTests {
    let fixture = APIFixture()

    @Test func countersAndSamplesHaveConsulsFields() async {
        let body = await self.fixture.get("/v1/agent/metrics").body
        #expect(body.contains(#"{"Name":"consul.raft.apply","Count":3,"Rate":"#))
        #expect(body.contains(#","Sum":3,"Min":1,"Max":1,"Mean":1,"Stddev":0,"Labels":{}}"#))
        #expect(body.contains(#"{"Name":"consul.kvs.apply","Count":1,"Rate":"#))
        #expect(body.contains(#","Sum":4,"Min":4,"Max":4,"Mean":4,"Stddev":0,"Labels":{}}"#))
        // Consul's clients expect an integer.
        #expect(body.contains(#"{"Name":"serai.process.cpu_seconds","Count":2,"Rate":"#))
    }

    @Test func prometheusSeesConsulsNames() async {
        let text = await self.fixture.get("/v1/agent/metrics?format=prometheus").body
        #expect(text.contains("# TYPE serai_raft_applied gauge\nserai_raft_applied 12.0\n"))
        #expect(text.contains("# TYPE consul_raft_apply counter\nconsul_raft_apply 3.0\n"))
        #expect(text.contains("# TYPE serai_process_cpu_seconds_total counter\nserai_process_cpu_seconds_total 2.5\n"))
    }

    @Test func requestsAreTimedByMethodAndRoute() async {
        _ = await self.fixture.put("/v1/kv/a/b", "x")
        _ = await self.fixture.get("/v1/kv/a/b")
        _ = await self.fixture.get("/v1/status/leader")
        let text = await self.fixture.get("/v1/agent/metrics?format=prometheus").body
        #expect(text.contains("consul_api_http_count{method=\"PUT\",path=\"v1_kv_\"} 1\n"))
        #expect(text.contains("consul_api_http_count{method=\"GET\",path=\"v1_kv_\"} 1\n"))
        #expect(text.contains("consul_api_http{method=\"GET\",path=\"v1_status_leader\",quantile=\"0.5\"} "))
        #expect(text.ranges(of: "# TYPE consul_api_http summary\n").count == 1)
        let body = await self.fixture.get("/v1/agent/metrics").body
        #expect(body.contains(#""Labels":{"method":"PUT","path":"v1_kv_"}}"#))
    }

    @Test func namesInLabelsAreEscaped() async {
        let text = await self.fixture.get("/v1/agent/metrics?format=prometheus").body
        #expect(text.contains(#"serai_named_count{source="a\"b\\c\nd"} 1"#))
    }

    @Test func summariesHaveConsulsQuantiles() async {
        let text = await self.fixture.get("/v1/agent/metrics?format=prometheus").body
        #expect(
            text.contains(
                """
                # TYPE consul_kvs_apply summary
                consul_kvs_apply{quantile="0.5"} 4.0
                consul_kvs_apply{quantile="0.9"} 4.0
                consul_kvs_apply{quantile="0.99"} 4.0
                consul_kvs_apply_sum 4.0
                consul_kvs_apply_count 1

                """))
        #expect(text.contains("consul_txn_apply{quantile=\"0.5\"} NaN\n"))
    }
}
