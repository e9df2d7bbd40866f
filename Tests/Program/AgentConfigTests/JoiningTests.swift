import AgentConfig
import ServerDiscovery
import Testing

@Suite("The items of retry_join")
struct JoiningTests {
    @Test func addressesProvidersAndProgramsAreMixed() throws {
        let made = try load(
            "-data-dir", "/d", "-hcl", #"retry_join = ["a", "provider=aws tag_key=k tag_value=\"v w\" zone=CANARY"]"#,
            "-retry-join", "exec=list {{ x }} http://CANARY:1")
        #expect(made.joinAddresses.map(\.host) == ["a"])
        #expect(made.joinItems.map(\.name) == ["provider=aws (tag k: v w)", "exec=list"])
        #expect(made.warnings == ["retry_join: zone has no effect with provider=aws"])
    }

    @Test func allWrongItemsAreNamed() {
        let message = complaint("-data-dir", "/d", "-retry-join", "provider=gce", "-retry-join", "a:b")
        #expect(message.contains("the provider gce") && message.contains("\"a:b\" is not a host"), "\(message)")
    }

    @Test func anotherProviderIsRefusedWithAdvice() {
        #expect(
            complaint("-data-dir", "/d", "-retry-join", "provider=gce tag_value=CANARY")
                == "retry_join: Serai can't ask the provider gce, only aws. "
                + "Write exec=PROGRAM instead, with a program that prints the addresses of the servers")
    }

    @Test(arguments: [
        #"retry_join = ["provider=aws tag_key=k secret_access_key="CANARY""]"#,
        #"retry_join = ["tag_key=k provider=aws secret_access_key=a\CANARY"]"#,
        "node_name = \"a\"\nretry_join = [\n  \"exec=list --token \"CANARY\"\",\n]",
    ])
    func aSyntaxErrorRepeatsNothingOfAnItem(text: String) {
        let message = complaint("-data-dir", "/d", "-hcl", text)
        #expect(message.contains(#"write \" for a quote"#) && !message.contains("CANARY"), "\(message)")
    }

    @Test func aSyntaxErrorBeforeAnItemKeepsItsWords() {
        #expect(complaint("-hcl", #"retry_join = ["a" b, "exec=list"]"#).contains("'b' after an element"))
    }

    @Test func anItemThatTheShellHasSplitIsNotRepeated() {
        #expect(
            complaint("-retry-join", "exec=list", "CANARY")
                == "-retry-join: put the whole item into quotes, so that it is one argument")
    }

    @Test(arguments: [("127.0.0.1:8301", true), ("127.0.0.1:8302", false), ("exec=list", false)])
    func aSingleServerIsAloneOnlyWithItsOwnAddress(item: String, isAlone: Bool) throws {
        let made = try load("-server", "-bootstrap", "-data-dir", "/d", "-bind", "127.0.0.1", "-retry-join", item)
        #expect(made.joinsOnlyItself == isAlone)
    }

    @Test func theGossipPortStandsForTheServerPort() throws {
        let ports = try load("-data-dir", "/d", "-retry-join", "a", "-serf-lan-port", "9301", "-server-port", "9300")
            .joinPorts
        #expect(ports.addresses(host: "a", port: 9301) == ["a:9300", "a:9301"])
        #expect(ports.addresses(host: "::1", port: 8301) == ["[::1]:9300", "[::1]:8301"])
        #expect(ports.addresses(host: "a", port: 8300) == ["a:8300"])
        let own = try load("-data-dir", "/d", "-retry-join", "a:8301", "-server-port", "8301")
        #expect(own.joinPorts.addresses(host: "a", port: 8301) == ["a:8301"] && own.warnings.isEmpty)
    }
}
