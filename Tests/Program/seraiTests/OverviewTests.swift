import ArgumentParser
import Terminal
import Testing
import serai

@Suite struct OverviewTests {
    @Test func eachCommandIsInOneGroup() {
        let names = Serai.configuration.subcommands.map { $0._commandName }
        #expect(Overview.groups.flatMap(\.commands).sorted() == names.sorted())
    }

    @Test(arguments: Overview.examples.keys.sorted()) func eachExampleIsAValidCommand(command: String) throws {
        for example in Overview.examples[command] ?? [] {
            let words = "\(command) \(example)".split(separator: " ").map(String.init)
            let parsed = try Serai.parseAsRoot(Arguments.normalised(words))
            #expect(command.hasSuffix(type(of: parsed)._commandName))
        }
    }
}
