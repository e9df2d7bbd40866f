import DNSServer
import NIOCore
import Testing

@Suite struct SlowAnswerTests {
    private func time(_ milliseconds: UInt64) -> NIODeadline { .uptimeNanoseconds((1000 + milliseconds) * 1_000_000) }

    @Test func singleInterruptionsKeepQuestionsOnTheEventLoop() {
        var answers = SlowAnswers()
        for began: UInt64 in [0, 500, 700] {
            answers.note(from: self.time(began), until: self.time(began + 4))
            answers.note(from: self.time(began + 4), until: self.time(began + 5))
            #expect(!answers.areExpected(at: self.time(began + 5)))
        }
    }

    @Test func whileAnswersStaySlowTheEventLoopMakesOneForEachPause() {
        var answers = SlowAnswers()
        var made: [UInt64] = []
        for now in stride(from: UInt64(0), to: 400, by: 10) where !answers.areExpected(at: self.time(now)) {
            made.append(now)
            answers.note(from: self.time(now), until: self.time(now + 10))
        }
        #expect(made == [0, 10, 120, 230, 340])
        #expect(!answers.areExpected(at: self.time(450)))
    }
}
