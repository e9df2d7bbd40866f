import MeshCommands
import Testing

@Suite("The rules that lead connections to a proxy")
struct RedirectionRulesTests {
    @Test func theRulesOfAMachine() {
        var rules = RedirectionRules(users: [101, 7, 101], outboundPort: 15_001, inboundPort: 21_000)
        rules.names = ("127.0.0.1", 8600)
        rules.openInboundPorts = [22]
        rules.openOutboundPorts = [5432]
        rules.openNetworks = ["10.0.0.0/8"]
        #expect(
            rules.text == """
                add table inet serai_redirect
                delete table inet serai_redirect
                table inet serai_redirect {
                  chain outbound {
                    type nat hook output priority -100; policy accept;
                    meta skuid { 7, 101 } return
                    meta nfproto ipv4 udp dport 53 dnat ip to 127.0.0.1:8600
                    meta nfproto ipv4 tcp dport 53 dnat ip to 127.0.0.1:8600
                    ip daddr 127.0.0.0/8 return
                    tcp dport { 5432 } return
                    ip daddr 10.0.0.0/8 return
                    meta nfproto ipv4 meta l4proto tcp redirect to :15001
                  }
                  chain inbound {
                    type nat hook prerouting priority -100; policy accept;
                    iifname "lo" return
                    tcp dport { 22 } return
                    meta l4proto tcp redirect to :21000
                  }
                }

                """)
    }

    @Test func theUserOfAPortIsFound() {
        var sockets = ListeningSockets()
        sockets.read(
            """
              sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
               0: 0100007F:2134 00000000:0000 0A 00000000:00000000 00:00000000 00000000   998        0 1 1 0 100 0 0 10 0
               1: 0100007F:2135 0100007F:2134 01 00000000:00000000 00:00000000 00000000   997        0 1 1 0 100 0 0 10 0
            """)
        #expect(sockets.users == [8500: 998])
    }
}
