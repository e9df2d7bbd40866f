import ArgumentParser
import Terminal
import Testing
import serai

struct FlagConditionTests {
    @Test(arguments: FlagCondition.all) func aFlagWithoutEffectIsNamed(condition: FlagCondition) throws {
        func warnings(_ flags: [String]) throws -> [String] {
            let words = Arguments.normalised(condition.command + flags.map { "-\($0)=1" })
            // The command must have these flags. Some commands also need an argument.
            _ = try (try? Serai.parseAsRoot(words)) ?? Serai.parseAsRoot(words + ["a"])
            return try FlagCondition.warnings(for: words)
        }
        for flag in condition.flags {
            if condition.isGuard {
                #expect(throws: CommandFailure.self) { try warnings([flag]) }
            } else {
                #expect(try warnings([flag]).count == min(1, condition.needed.count))
            }
            for other in condition.needed { #expect(try warnings([flag, other]) == []) }
            for other in condition.overriding {
                #expect(try warnings([flag, other]) == ["-\(flag) has no effect beside -\(other)"])
            }
        }
    }

    @Test func dataIsNoFlag() throws {
        #expect(try FlagCondition.warnings(for: Arguments.normalised(["kv", "put", "key", "--session"])) == [])
    }
}
