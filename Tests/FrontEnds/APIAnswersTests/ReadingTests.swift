import APIAnswers
import Foundation
import JSON
import Testing

@Suite struct ReadingTests {
    private func read<Answer: Decodable>(_ text: String) throws -> Answer {
        try JSONDecoder().decode(Answer.self, from: Data(text.utf8))
    }

    @Test func aFieldThatNoClientReadsMayBeMissingOrHaveAnotherType() throws {
        let resolver: AgentChain.Resolver = try self.read(#"{"Target":"a","RequestTimeout":5000000000,"New":[1]}"#)
        #expect(resolver.targets == ["a"])
    }

    @Test func nullIsReadLikeAMissingField() throws {
        let state: ServerStates = try self.read(
            #"{"Healthy":true,"FailureTolerance":0,"Servers":{},"Leader":"","Voters":null}"#)
        #expect(state.voters.isEmpty)
        let row: IntentionRow = try self.read(
            #"{"SourceName":"a","DestinationName":"b","Meta":null,"Permissions":null}"#)
        #expect(row.Meta == nil && row.Permissions == nil)
    }

    @Test func rulesWithoutADecisionForOthersAreRefused() {
        #expect(throws: DecodingError.self) { let _: ConnectionRules = try self.read(#"{"Sources":{}}"#) }
    }
}
