import AWS
import ServerDiscovery
import Testing
import Units

@Suite struct JoinProgramTests {
    @Test func theOutputHasAddressesWithAndWithoutPorts() async {
        #expect(
            await found(#"exec=printf %s\r\n 127.0.0.1 '"127.0.0.2"' ::1 [::1]:9 fe80::1%lo 127.0.0.3:8301"#)
                == "127.0.0.1:8300,127.0.0.2:8300,[::1]:8300,[::1]:9,[fe80::1%lo]:8300,127.0.0.3:8300,127.0.0.3:8301")
    }

    @Test func onlyAQuoteAtTheStartOfAWordGroups() async {
        let script = #"'test "$1" = "$2" && echo 127.0.0.1; echo noise >&2'"#
        #expect(await found("exec=sh -c \(script) sh a=='$b' \"a=='$b'\"") == "127.0.0.1:8300")
    }

    @Test(arguments: [
        ("true", "has printed no address"),
        ("echo 127.0.0.1 CANARY", "must print only IP addresses, but word 2 is none"),
        ("yes 127.0.0.1", "has printed more than 64 KiB"),
        ("/nowhere/list CANARY", "can't be started: fork/exec /nowhere/list: no such file or directory"),
        (
            #"sh -c 'echo 127.0.0.1; printf "bad:\n%s\n" "$@" >&2; exit 3' sh --key=CANARY CANARY-2"#,
            "has ended with exit status 3; its standard error: bad: --key=<hidden> bad: <hidden>"
        ),
        (
            #"sh -c 'echo ${1#-p} ${2#* } >&2; exit 3' sh -pCANARY-1 'Bearer CANARY-2'"#,
            "has ended with exit status 3; its standard error: <hidden> <hidden>"
        ),
    ])
    func aFailureSaysWhy(command: String, reason: String) async {
        #expect(await found("exec=" + command) == "the program " + reason)
    }

    @Test func aProgramHasADeadline() async {
        var surroundings = FakeCloud().surroundings()
        surroundings.timeLimit = .milliseconds(50)
        #expect(await found("exec=sleep 600", surroundings) == "the program was killed after 50ms")
    }
}
