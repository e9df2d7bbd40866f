import ArgumentParser
import Foundation
import Terminal
import Testing
import serai

@Suite("Arguments")
struct ArgumentTests {
    @Test("One dash before a long name becomes two; values and positionals stay")
    func oneDashBecomesTwo() {
        #expect(
            Arguments.normalised(["kv", "get", "-recurse", "--keys", "-h", "a", "-separator=/", "-token", "x"])
                == ["kv", "get", "--recurse", "--keys", "--help", "a", "--separator=/", "--token", "x"])
        #expect(Arguments.normalised(["kv", "get", "-"]) == ["kv", "get", "-"])
    }

    @Test func aSwitchMayBeWrittenWithTrueOrFalse() {
        #expect(Arguments.normalised(["kv", "get", "-recurse=true", "a"]) == ["kv", "get", "--recurse", "a"])
        #expect(Arguments.normalised(["kv", "get", "-recurse=F", "a"]) == ["kv", "get", "a"])
        #expect(Arguments.normalised(["kv", "get", "-separator=true", "a"]) == ["kv", "get", "--separator=true", "a"])
        for (value, flags) in [(["true"], ["--passingonly"]), (["false"], []), ([], ["--passingonly"])] {
            let words: [String] = ["watch", "-passingonly"] + value + ["handler"]
            #expect(Arguments.normalised(words) == ["watch"] + flags + ["--", "handler"])
        }
        #expect(Arguments.normalised(["debug", "-archive=false"]) == ["debug", "--no-archive"])
    }

    @Test("Behind the first argument of a verb that takes data or a command nothing is a flag")
    func dataIsNoFlag() {
        #expect(
            Arguments.normalised(["kv", "put", "-flags", "1", "k", "-5.5"])
                == ["kv", "put", "--flags", "1", "--", "k", "-5.5"])
        #expect(
            Arguments.normalised(["lock", "-n=2", "p", "sh", "-c", "--", "x"])
                == ["lock", "--n=2", "--", "p", "sh", "-c", "--", "x"])
        #expect(Arguments.normalised(["kv", "put", "--", "k", "-cas"]) == ["kv", "put", "--", "k", "-cas"])
        #expect(Arguments.normalised(["kv", "put", "k", "-"]) == ["kv", "put", "--", "k", "-"])
    }

    @Test func aFlagsValueMayBeginWithADash() {
        #expect(
            Arguments.normalised(["maint", "-enable", "-reason", "-x", "-service", "web"])
                == ["maint", "--enable", "--reason=-x", "--service", "web"])
        #expect(Arguments.normalised(["kv", "get", "-separator=", "a"]) == ["kv", "get", "--separator", "", "a"])
    }

    @Test func aFlagMayBeASwitchOfOneCommandAndTakeAValueElsewhere() {
        #expect(Arguments.normalised(["acl", "role", "list", "-meta", "x"]) == ["acl", "role", "list", "--meta", "x"])
        #expect(
            Arguments.normalised(["services", "register", "-meta", "-x"]) == ["services", "register", "--meta=-x"])
    }

    @Test func theAgentReadsItsOwnFlags() {
        #expect(Arguments.normalised(["agent", "-dev", "-x=true"]) == ["agent", "-dev", "-x=true"])
    }

    @Test(
        "Truth values are spelt as in Go",
        arguments: [("1", true), ("T", true), ("true", true), ("0", false), ("False", false), ("yes", nil), ("", nil)])
    func truthValues(text: String, value: Bool?) {
        #expect(Arguments.truth(text) == value)
    }

    @Test(
        "Whole numbers are spelt as in Go",
        arguments: [
            ("0", 0), ("16", 16), ("0x10", 16), ("0XfF", 255), ("0x_ff", 255), ("0b11", 3), ("0o17", 15), ("017", 15),
            ("1_000", 1000), ("18446744073709551615", UInt64.max), ("18446744073709551616", nil), ("", nil),
            ("0x", nil), ("_1", nil), ("1__0", nil), ("1_", nil), ("08", nil), ("ff", nil), ("+1", nil), ("0x-1", nil),
        ] as [(String, UInt64?)])
    func wholeNumbers(text: String, value: UInt64?) {
        #expect(GoNumber.parse(text) == value)
    }

    @Test("The lists of switches hold what the commands take without a value, and nothing else")
    func switchesAreComplete() throws {
        let root = try JSONSerialization.jsonObject(with: Data(Serai._dumpHelp().utf8)) as? [String: Any]
        var switches: Set<String> = []
        var valued: Set<String> = []
        /// Flags of one command that the list of this command does not say right.
        var wrong: [String] = []
        func visit(_ command: [String: Any], of top: String?) {
            let own = top.flatMap { Arguments.switchesOfCommands[$0] } ?? []
            for argument in command["arguments"] as? [[String: Any]] ?? [] {
                let names = (argument["names"] as? [[String: Any]] ?? []).filter { $0["kind"] as? String == "long" }
                let long = names.compactMap { $0["name"] as? String }
                switch argument["kind"] as? String {
                case "flag": switches.formUnion(Set(long).subtracting(own))
                case "option":
                    valued.formUnion(long)
                    wrong += long.filter(own.contains).map { "\(top ?? "") -\($0)" }
                default: break
                }
            }
            for next in command["subcommands"] as? [[String: Any]] ?? [] {
                visit(next, of: top ?? next["commandName"] as? String)
            }
        }
        visit(try #require(root?["command"] as? [String: Any]), of: nil)
        let known = Arguments.switches.union(Arguments.onByDefault).union(Arguments.onByDefault.map { "no-" + $0 })
        #expect(switches.count > 20)
        #expect(switches.subtracting(known) == [])
        #expect(valued.intersection(known) == [])
        #expect(wrong == [])
    }
}

@Suite("Help")
struct HelpTests {
    @Test(
        "A verb that does not exist names the nearest one",
        arguments: [
            ("membres", "members"), ("mem", "members"), ("snpashot", "snapshot"), ("k", "kv"), ("x", nil),
            ("kvv", "kv"),
            ("frobnicate", nil),
        ])
    func nearestVerb(word: String, nearest: String?) {
        #expect(Help.nearest(word, of: ["kv", "lock", "members", "snapshot"]) == nearest)
    }

    @Test func flagsAreShownWithOneDash() {
        #expect(
            Help.singleDashed("Unknown option '--bogus'\n  --name <x>, --no-color a--b -- c")
                == "Unknown option '-bogus'\n  -name <x>, -no-color a--b -- c")
    }

    @Test func theFlagsOfACommandComeBeforeThoseOfAllCommands() {
        #expect(
            Help.ownFlagsFirst(
                "USAGE: x\n\nHTTP API:\n  -token <t>  The\n              token.\n\nOPTIONS:\n  -cas  Write.\n")
                == "USAGE: x\n\nOPTIONS:\n  -cas  Write.\n\nHTTP API:\n  -token <t>  The\n              token.")
        #expect(Help.ownFlagsFirst("OPTIONS:\n  -all\n") == "OPTIONS:\n  -all\n")
    }

    @Test func whatIsNotOfferedSaysWhy() {
        for verb in ["troubleshoot", "tls"] {
            #expect(NotOffered.reasons[verb]?.isEmpty == false)
        }
    }
}

@Suite("Tables")
struct TableTests {
    @Test func columnsAreAsWideAsTheirWidestCellAndLinesHaveNoTrailingSpace() {
        let text = Output.table([["Node", "Address", "DC"], ["a", "127.0.0.1:8300", "dc1"], ["long-name", "x", ""]])
        #expect(
            text == """
                Node       Address         DC
                a          127.0.0.1:8300  dc1
                long-name  x
                """)
    }
}
