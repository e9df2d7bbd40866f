import Glibc
import Processes
import Testing
import Units

@Suite(.timeLimit(.minutes(1))) struct ProgramTests {
    private func shell(
        _ line: String, environment: [String: String] = [:], input: Program.Input = .nothing,
        output: Program.Output = .read, inheritsFiles: Bool = false
    ) -> Program {
        Program(
            ["/bin/sh", "-c", line], environment: environment, input: input, output: output,
            inheritsFiles: inheritsFiles)
    }

    @Test func aProgramGetsItsInputAndItsVariablesBesideOurs() async throws {
        let program = self.shell(
            "cat; echo \"$SERAI_TEST $PATH\"", environment: ["SERAI_TEST": "a"], input: .bytes(Array("in\n".utf8)))
        let outcome = try await program.run()
        let path = try #require(getenv("PATH").map { String(cString: $0) })
        #expect(outcome.ending == .code(0) && outcome.output.text == "in\na \(path)\n")
    }

    @Test func errorsGoWhereTheyAreWanted() async throws {
        #expect(try await self.shell("echo a; echo b >&2").run().output.text == "a\nb\n")
        #expect(try await self.shell("echo a; echo b >&2", output: .readWithoutErrors).run().output.text == "a\n")
        #expect(try await self.shell("true", output: .inherited).run().output.total == 0)
    }

    @Test func errorsAreReadApartAlsoIfTheyAreMoreThanAPipeHolds() async throws {
        let outcome = try await self.shell("head -c 200000 /dev/zero >&2; echo b >&2; echo a", output: .readApart).run()
        #expect(outcome.ending == .code(0) && outcome.output.text == "a\n")
        #expect(outcome.errors.total == 200_002 && outcome.errors.text.hasSuffix("b\n"))
    }

    @Test(arguments: [false, true]) func otherFilesAreInheritedOnlyWhenWanted(_ inherits: Bool) async throws {
        let file = dup(0)
        defer { close(file) }
        let outcome = try await self.shell("test -e /proc/self/fd/\(file)", inheritsFiles: inherits).run()
        #expect(outcome.ending == .code(inherits ? 0 : 1))
    }

    @Test func whatTakesTooLongIsKilledWithItsChildrenInTime() async throws {
        let start = ContinuousClock.now
        let outcome = try await self.shell("echo a; sleep 60 | cat").run(
            RunLimits(timeout: .milliseconds(200), waitsForOutput: true))
        #expect(outcome.ending == nil && outcome.output.text == "a\n")
        #expect(ContinuousClock.now - start < .seconds(20))
    }

    @Test func aGroupIsSentNothingAfterItsEndWasCollected() throws {
        let child = try self.shell("sleep 60").start()
        #expect(!child.hasEnded)
        child.send(SIGTERM)
        child.waitForEnd()
        #expect(child.hasEnded && kill(child.id, 0) == 0)
        #expect(child.collect() == .signal(SIGTERM) && child.collect().text == "signal: terminated")
        #expect(kill(child.id, 0) == -1)
        child.send(SIGTERM)
    }

    @Test(arguments: [
        ([], "exec: no command"), ([""], "exec: no command"), (["a\0b"], "exec: an argument holds a zero byte"),
        (["no-such-program-here"], "exec: \"no-such-program-here\": executable file not found in $PATH"),
        (["/no/such/program"], "fork/exec /no/such/program: no such file or directory"),
        (["/tmp"], "fork/exec /tmp: permission denied"),
    ])
    func whatCannotBeStartedSaysWhy(_ words: [String], _ reason: String) throws {
        let failure = #expect(throws: LaunchFailure.self) { _ = try Program(words).start() }
        #expect(failure?.description == reason)
    }
}
