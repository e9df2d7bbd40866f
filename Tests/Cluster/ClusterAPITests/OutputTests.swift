import ClusterAPI
import Protocol
import Registry
import Testing
import Units

/// Tests the table of the latest outputs.
@Suite struct OutputTableTests {
    private func key(_ check: String) -> OutputKey { OutputKey(node: "n", check: check) }

    /// An output that uses 1000 bytes with its names of one letter each.
    private func output(_ letter: String, isOwn: Bool = false) -> OutputTable.Output {
        OutputTable.Output(String(repeating: letter, count: 742), modifyIndex: 5, isOwn: isOwn)
    }

    @Test func aNewOutputTakesThePlaceOfTheOneBefore() {
        var table = OutputTable(limit: .kibibytes(64))
        table.put(self.output("1"), of: self.key("a"))
        let bytes = table.bytes
        #expect(table.version == 1 && bytes == 1000)
        table.put(self.output("2"), of: self.key("a"))
        #expect(table.version == 2 && table.bytes == bytes && table.count == 1)
        #expect(table[self.key("a")] == self.output("2"))
        // The same output again is not a change.
        table.put(self.output("2"), of: self.key("a"))
        #expect(table.version == 2)
    }

    @Test func whatIsLeastRecentlyChangedGoesFirst() {
        var table = OutputTable(limit: ByteCount(3000))
        for check in ["a", "b", "c"] { table.put(self.output("1"), of: self.key(check)) }
        table.put(self.output("2"), of: self.key("a"))
        table.put(self.output("1"), of: self.key("d"))
        #expect(table[self.key("b")] == nil)
        #expect(["a", "c", "d"].allSatisfy { table[self.key($0)] != nil })
        #expect(table.bytes == 3000)
    }

    @Test func tenThousandChangesTakeNoMoreThanTheBytesAllowed() {
        var table = OutputTable(limit: .kibibytes(100))
        for number in 0..<10_000 {
            let text = String(repeating: "x", count: number * 7919 % 2000)
            table.put(.init(text, modifyIndex: UInt64(number), isOwn: true), of: self.key("\(number * 31 % 500)"))
            #expect(table.bytes <= 100 * 1024)
        }
        #expect(table.count > 10)
        // Removed outputs are no longer news.
        #expect(table.takeNews().allSatisfy { table[$0] != nil })
        #expect(table.takeNews().isEmpty)
    }

    @Test func anOutputLargerThanTheWholeTableLeavesIt() {
        var table = OutputTable(limit: ByteCount(500))
        table.put(self.output("1"), of: self.key("a"))
        #expect(table.isEmpty && table.bytes == 0)
    }

    @Test func idsWithOtherBytesAreOtherChecks() {
        var table = OutputTable(limit: .kibibytes(64))
        table.put(self.output("1"), of: self.key("\u{e9}"))
        table.put(self.output("2"), of: self.key("e\u{301}"))
        #expect(table.count == 2)
        #expect(OutputKey(node: "ab", check: "c") != OutputKey(node: "a", check: "bc"))
    }

    @Test func onlyWhatNodesToldThisServerIsNewsForOthers() {
        var table = OutputTable(limit: .kibibytes(64))
        table.put(self.output("1", isOwn: true), of: self.key("a"))
        table.put(self.output("1"), of: self.key("b"))
        #expect(table.own == [self.key("a")])
        #expect(table.takeNews() == [self.key("a")])
        // The node has moved to another server, which is now responsible for it.
        table.put(self.output("2"), of: self.key("a"))
        #expect(table.takeNews().isEmpty && !table.hasOwn)
        // The node is back and reports the same output. The other server may not have forwarded it to everyone, so this
        // one must.
        table.put(self.output("2", isOwn: true), of: self.key("a"))
        #expect(table.takeNews() == [self.key("a")])
    }
}

/// Tests which outputs must be sent.
@Suite struct OutputOutboxTests {
    @Test func anOutputThatChangesTenTimesIsSentOnce() {
        var outbox = OutputOutbox<String>()
        for _ in 0..<10 { outbox.add("a") }
        outbox.add("b")
        #expect(outbox.take().sorted() == ["a", "b"])
        #expect(outbox.isEmpty && outbox.take().isEmpty)
    }

    @Test func aReceiverThatWasStartedAgainHearsEverythingAgain() {
        var outbox = OutputOutbox<String>()
        let isNews = [7, 7, 8, 8].map { outbox.isNews(to: $0) }
        #expect(isNews == [true, false, true, false])
    }

    @Test func aReceiverThatNeedsNothingIsAskedNowAndThenWhetherItIsTheSame() {
        var outbox = OutputOutbox<String>()
        _ = outbox.isNews(to: 7)
        #expect((1...30).filter { _ in outbox.isTime(hasOutputs: true) }.count == 3)
        #expect((1...30).filter { _ in outbox.isTime(hasOutputs: false) }.isEmpty)
        outbox.add("a")
        let isTime = outbox.isTime(hasOutputs: true)
        #expect(isTime)
    }

    @Test func whoDoesNotAnswerIsLeftAloneForAWhileAndMissesNothing() {
        var outbox = OutputOutbox<String>()
        outbox.add("a")
        outbox.failed(outbox.take(), rest: 3)
        outbox.add("b")
        #expect((1...4).map { _ in outbox.isTime(hasOutputs: true) } == [false, false, false, true])
        #expect(outbox.take().sorted() == ["a", "b"])
    }
}

/// A catalog to which a check is written.
private struct Catalog {
    var registry = Registry()

    mutating func write(_ status: String, _ output: String, on node: String = "n1") throws {
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command.register.node.name = node
        envelope.command.register.node.address = "10.0.0.1"
        var check = LogCheck()
        check.node = node
        check.id = "c"
        check.name = "c"
        check.status = status
        check.output = output
        envelope.command.register.checks = [check]
        _ = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1))
    }
}

/// Tests the outputs that are shown in place of those in the catalog's rows.
@Suite struct OutputStoreTests {
    private let outputStore = OutputStore(life: 1)

    private static func output(
        _ text: String, of check: String = "c", on node: String = "n1", status: String = "", modifyIndex: UInt64 = 0
    ) -> PeerCheckOutput {
        var output = PeerCheckOutput()
        output.node = node
        output.check = check
        output.output = text
        output.status = status
        output.modifyIndex = modifyIndex
        return output
    }

    /// The output that a reader sees.
    private func shown(_ registry: Registry) -> String? {
        var checks = registry.checks(onNode: "n1").value
        self.outputStore.update(&checks)
        return checks.first?.output
    }

    @Test func aRowShowsItsNewestOutput() throws {
        var catalog = Catalog()
        try catalog.write("passing", "one")
        #expect(self.shown(catalog.registry) == "one")
        #expect(
            self.outputStore.store([Self.output("two", status: "passing")], ofNode: "n1", in: catalog.registry) == [])
        #expect(self.shown(catalog.registry) == "two")
        let version = self.outputStore.version
        #expect(
            self.outputStore.store([Self.output("two", status: "passing")], ofNode: "n1", in: catalog.registry) == [])
        #expect(self.outputStore.version == version)
    }

    @Test func outputsGoWithTheirRowsButWaitForRowsThatAreToCome() throws {
        var catalog = Catalog()
        for node in ["n1", "n2"] {
            try catalog.write("passing", "one", on: node)
            _ = self.outputStore.store([Self.output("two", status: "passing")], ofNode: node, in: catalog.registry)
        }
        try catalog.write("critical", "gone", on: "n2")
        let others = [Self.output("x", on: "left", modifyIndex: 2), Self.output("x", on: "coming", modifyIndex: 9)]
        self.outputStore.store(passedOn: others, in: catalog.registry)
        #expect(self.outputStore.size.outputs == 4)
        self.outputStore.removeOutdated(in: catalog.registry)
        #expect(self.outputStore.size.outputs == 2 && self.shown(catalog.registry) == "two")
        var outbox = OutputOutbox<OutputKey>()
        outbox.add(["n1", "n2"].map { OutputKey(node: $0, check: "c") })
        outbox.keep(where: self.outputStore.isOwn)
        #expect(outbox.take().map(\.node) == ["n1"])
    }

    @Test func aChangeOfStatusWinsAlsoWhenItOvertakesAnOutput() throws {
        var catalog = Catalog()
        try catalog.write("passing", "one")
        let before = catalog.registry
        try catalog.write("critical", "gone")
        // The output was on its way while the status changed.
        #expect(
            self.outputStore.store([Self.output("two", status: "passing")], ofNode: "n1", in: catalog.registry) == [0])
        #expect(self.shown(catalog.registry) == "gone")
        // The output arrived at a server that had not applied the change yet.
        #expect(self.outputStore.store([Self.output("two", status: "passing")], ofNode: "n1", in: before) == [])
        #expect(self.shown(before) == "two")
        #expect(self.shown(catalog.registry) == "gone")
    }

    @Test func anOutputOfAnUnknownCheckIsToBeSentAgain() throws {
        var catalog = Catalog()
        try catalog.write("passing", "one")
        let outputs = [
            Self.output("two", of: "d", status: "passing"), Self.output("two", status: "passing"),
            Self.output("two", status: "warning"),
        ]
        #expect(self.outputStore.store(outputs, ofNode: "n1", in: catalog.registry) == [0, 2])
        #expect(self.outputStore.store(outputs, ofNode: "n2", in: catalog.registry) == [0, 1, 2])
    }

    @Test func whatAnotherServerTellsWaitsForItsRow() throws {
        var catalog = Catalog()
        try catalog.write("passing", "one")
        let next = catalog.registry.appliedIndex.next.rawValue
        self.outputStore.store(passedOn: [Self.output("two", modifyIndex: next)], in: catalog.registry)
        #expect(self.shown(catalog.registry) == "one")
        try catalog.write("critical", "gone")
        #expect(self.shown(catalog.registry) == "two")
        // An output that belongs to the previous row arrives late.
        self.outputStore.store(passedOn: [Self.output("three", modifyIndex: next - 1)], in: catalog.registry)
        #expect(self.shown(catalog.registry) == "two")
        #expect(self.outputStore.own.isEmpty)
    }

    @Test func anEndlessOutputIsNotTaken() throws {
        var catalog = Catalog()
        try catalog.write("passing", "one")
        let long = String(repeating: "x", count: 100_000)
        _ = self.outputStore.store([Self.output(long, status: "passing")], ofNode: "n1", in: catalog.registry)
        self.outputStore.store(passedOn: [Self.output(long, modifyIndex: 1)], in: catalog.registry)
        #expect(self.shown(catalog.registry) == "one" && self.outputStore.size.outputs == 0)
    }

    @Test func whatNodesToldIsPassedOnInReportsOfABoundedSize() throws {
        var catalog = Catalog()
        for number in 0..<20 {
            try catalog.write("passing", "", on: "n\(number)")
            let text = String(repeating: "x", count: 60_000)
            _ = self.outputStore.store(
                [Self.output(text, status: "passing")], ofNode: "n\(number)", in: catalog.registry)
        }
        var keys = Array(self.outputStore.takeNews())[...]
        let first = self.outputStore.report(&keys)
        #expect(first.count == 9 && keys.count == 11)
        #expect(first.allSatisfy { $0.modifyIndex > 0 && $0.status.isEmpty })
        let other = OutputStore(life: 2)
        other.store(
            passedOn: first + self.outputStore.report(&keys) + self.outputStore.report(&keys), in: catalog.registry)
        #expect(keys.isEmpty && other.size == self.outputStore.size)
    }
}
