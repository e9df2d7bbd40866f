import MeshCommands
import Testing

@Suite("The rules that the plugin consul-cni makes of Nomad's arguments")
struct NetworkPluginTests {
    private func rules(_ fields: String) throws(NetworkPlugin.Failure) -> RedirectionRules {
        try NetworkPlugin.rules(arguments: "NOMAD_JOB_ID=a=b;CONSUL_IPTABLES_CONFIG={\(fields)};IgnoreUnknown=true")
    }

    private static let needed = #""ProxyUserID":"101","ProxyInboundPort":26407"#

    @Test func allFieldsReachTheRules() throws {
        let rules = try self.rules(
            Self.needed + #","ProxyOutboundPort":15002,"ConsulDNSIP":"10.9.0.11","ConsulDNSPort":8600,"#
                + #""ExcludeInboundPorts":["-1","0","9999"],"ExcludeOutboundPorts":["5432"],"ExcludeUIDs":["7"],"#
                + #""ExcludeOutboundCIDRs":["10.9.0.3/32","fd00::/8"],"NetNS":"/run/netns/a","IptablesProvider":null"#)
        #expect(
            rules.text == """
                add table inet serai_redirect
                delete table inet serai_redirect
                table inet serai_redirect {
                  chain outbound {
                    type nat hook output priority -100; policy accept;
                    ip daddr 10.9.0.11 udp dport 53 dnat ip to 10.9.0.11:8600
                    ip daddr 10.9.0.11 tcp dport 53 dnat ip to 10.9.0.11:8600
                    meta skuid { 7, 101 } return
                    ip daddr 127.0.0.0/8 return
                    tcp dport { 5432 } return
                    ip daddr 10.9.0.3/32 return
                    meta nfproto ipv4 meta l4proto tcp redirect to :15002
                  }
                  chain inbound {
                    type nat hook prerouting priority -100; policy accept;
                    iifname "lo" return
                    tcp dport { 9999 } return
                    meta l4proto tcp redirect to :26407
                  }
                }

                """)
    }

    @Test func emptyFieldsAreNotSet() throws {
        let rules = try self.rules(
            Self.needed + #","ProxyOutboundPort":0,"ConsulDNSIP":"","ConsulDNSPort":0,"ExcludeUIDs":null"#)
        #expect(rules == RedirectionRules(users: [101], outboundPort: 15_001, inboundPort: 26_407))
    }

    @Test(arguments: [
        (#""ProxyUserID":"""#, "ProxyUserID is required"),
        (#""ProxyUserID":101"#, "ProxyUserID must be a string"),
        (#""ProxyUserID":"101""#, "ProxyInboundPort is required"),
        (#""ProxyUserID":"101","ProxyInboundPort":70000"#, "ProxyInboundPort must be a port from 1 to 65535"),
        (#""ProxyUserID":"101","ProxyInboundPort":"80""#, "ProxyInboundPort must be a whole number"),
        (needed + #","ExcludeInboundPorts":["http"]"#, "ExcludeInboundPorts must be a port"),
        (needed + #","ExcludeOutboundPorts":[80]"#, "ExcludeOutboundPorts must be a list of strings"),
        (needed + #","ExcludeOutboundCIDRs":["10.0.0.0/33"]"#, "ExcludeOutboundCIDRs must be a network such as"),
        (needed + #","ExcludeUIDs":["no such user"]"#, "ExcludeUIDs: there is no user"),
        (needed + #","ConsulDNSIP":"agent""#, "ConsulDNSIP must be an IPv4 address"),
    ])
    func aBadFieldIsNamed(fields: String, text: String) {
        let failure = #expect(throws: NetworkPlugin.Failure.self) { try self.rules(fields) }
        #expect(failure?.code == .badConfiguration)
        #expect(failure?.text.hasPrefix("CONSUL_IPTABLES_CONFIG: " + text) == true)
    }
}
