import AgentConfig
import Testing

struct AddressTemplateTests {
    private func result(_ template: String) -> String {
        let rows = [
            ("lo", "127.0.0.1", 8), ("eth0", "10.135.0.9", 16), ("eth0", "fe80::1", 64), ("eth1", "fd00::10", 64),
            ("eth1", "9.0.0.1", 24),
        ]
        let templates = SocketTemplates(
            interfaces: rows.map {
                .init(name: $0, address: $1, prefix: $2, flags: $0 == "lo" ? ["up", "loopback"] : ["up"])
            })
        do { return try templates.expanded(template) } catch { return error.text }
    }

    @Test(arguments: [
        (#"{{ . | include "type" "IPv6" | include "flags" "global unicast" | attr "address" }}"#, "fd00::10"),
        (#"{{ . | include "flag" "link-local unicast" | attr "string" }}"#, "fe80::1/64"),
        (#"{{ . | include "address" "^10\\.135.*/16" | attr "name" }}"#, "eth0"),
        (#"{{ . | include "network" "9.0.0.0/8|10.0.0.0/8" | join "address" " " }}"#, "9.0.0.1 10.135.0.9"),
        (#"{{ . | exclude "rfc" "1918|4193|1122" | exclude "size" "64" | join "address" " " }}"#, "9.0.0.1"),
        (
            #"{{ . | include "type" "ipv4|unix" | sort "address" | join "address" " " }}"#,
            "9.0.0.1 10.135.0.9 127.0.0.1"
        ),
        (#"{{ or (GetInterfaceIP "ens9") (GetInterfaceIP "eth0") (nothing) }}"#, "10.135.0.9"),
        (#"{{ GetInterfaceIPs "lo" }}"#, "127.0.0.1"),
        (#"{{ if eq (len .) 1 }}a{{ else if not GetPublicIP }}b{{ else }}c{{ end }}"#, "c"),
        (
            #"{{ with $i := GetPrivateInterfaces }}{{ $i | attr "address" }} {{ (index . 1).Name }}{{ end }}"#,
            "10.135.0.9 eth1"
        ),
        (#"{{ range $n, $i := . | limit 2 -}} {{ $n }}={{ .Name }},{{ end }}"#, "0=lo,1=eth0,"),
        (
            #"{{ $a := "" }}{{ range . }}{{ $a = attr "address" . }}{{ end }}{{/* }} */}}{{ printf "%s:%d" $a 8300 }}"#,
            "9.0.0.1:8300"
        ),
        (#"{{ GetPrivateInterfaces | math "address" "+256" | join "address" " " }}"#, "10.135.1.9 fd00::110"),
        (
            #"{{ GetPrivateInterfaces | math "network" "-2" | join "address" " " }}"#,
            "10.135.255.254 fd00::ffff:ffff:ffff:fffe"
        ),
        (#"{{ GetPrivateInterfaces | math "mask" "8" | attr "string" }}"#, "10.0.0.0/8"),
        (
            #"{{ with GetPrivateInterfaces }}{{ attr "netmask" . }} {{ attr "last_usable" . }} {{ attr "hex" . }}{{ end }}"#,
            "255.255.0.0 10.135.255.254 0a870009"
        ),
        (#"{{ index . 9 }}"#, "index 9: the list has 5 interfaces"),
        (#"{{ if true }}a"#, "if without {{ end }}"),
        (#"{{ $x }}"#, "$x is not defined"),
        ("{{ " + String(repeating: "(", count: 100), "{{ without }} in {{ " + String(repeating: "(", count: 100)),
        ("{{ " + String(repeating: "(", count: 100) + " }}", "the template is nested too deeply"),
    ])
    func aTemplateHasItsResult(template: String, expected: String) { #expect(self.result(template) == expected) }

    @Test func noOrderOfWordsTraps() {
        let words =
            #"{{ {{ }} }} ( ) ). | $x $ := = , . if else end range with or index len printf "%s" " ` 1 -1 math limit /* */ -"#
            .split(separator: " ")
        var state: UInt64 = 1
        let results = (0..<5000).map { count in
            let picked = (0..<count % 12).map { _ in
                state = state &* 6_364_136_223_846_793_005 &+ 1
                return words[Int(state >> 33) % words.count]
            }
            return self.result("{{ " + picked.joined(separator: " ") + " }}")
        }
        #expect(Set(results).count > 100)
    }
}
