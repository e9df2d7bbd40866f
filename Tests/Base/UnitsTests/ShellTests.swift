import Testing
import Units

struct ShellTests {
    @Test(arguments: [
        ("web-1", "run -name web-1 web-1 web-1"), ("", "run -name '' '' ''"),
        ("a b;$(c)", "run -name 'a b;$(c)' 'a b;$(c)' 'a b;$(c)'"), ("a'b", #"run -name 'a'\''b' 'a'\''b' 'a'\''b'"#),
        ("-oProxyCommand", "run -name=-oProxyCommand ./-oProxyCommand -- -oProxyCommand"),
    ])
    func aValueIsOneWordAndNoOption(text: String, line: String) {
        #expect(Shell.line("run -name \(value: text) \(path: text) \(text)") == line)
    }

    @Test func aTerminalGetsLettersButNoControls() {
        #expect("a\u{1B}[2J\r\u{9B}\u{202E}\n".printable == "a?[2J????")
        #expect("wü 👩‍💻\n".printable(with: " ", keeping: "\n") == "wü 👩‍💻\n")
    }
}
