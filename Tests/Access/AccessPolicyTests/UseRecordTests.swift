import AccessPolicy
import Testing
import Units

/// The record of used rights: the table of a node, and the day of a server.
@Suite struct UseRecordTests {
    private static let hour: UInt64 = 3600
    private static let start: UInt64 = 500_000 * hour

    private func use(_ key: String, by accessor: String = "a") -> AccessUse {
        AccessUse(AccessUser(accessor: accessor), .read(.key, key))
    }

    private func mark(_ use: AccessUse) -> AccessUseMark {
        var mark = AccessUseMark(seed: 7)
        mark.mix(use.user.accessor)
        mark.mix(use.question)
        return mark
    }

    @Test("The table counts each use, and begins anew after each collection")
    func counts() {
        var table = AccessUseTable(limit: 8)
        for round in 1...3 {
            for name in ["x", "y", "x"] {
                let use = self.use(name)
                if !table.count(self.mark(use)) { table.add(self.mark(use), use) }
            }
            let (uses, lost) = table.collect()
            let counts = Dictionary(uniqueKeysWithValues: uses.map { ($0.use, $0.count) })
            #expect(counts == [self.use("x"): 2, self.use("y"): 1] && lost == 0, "round \(round)")
        }
        #expect(table.collect().uses.isEmpty)
    }

    @Test("A full table counts what does not fit, and has room again after a collection")
    func full() {
        var table = AccessUseTable(limit: 8)
        func note(_ names: Range<Int>) {
            for use in names.map({ self.use("k\($0)") }) where !table.count(self.mark(use)) {
                table.add(self.mark(use), use)
            }
        }
        note(0..<20)
        var found = table.collect()
        #expect(found.uses.count == 8 && found.lost == 12)
        note(20..<28)
        found = table.collect()
        #expect(found.uses.count == 8 && found.lost == 0)
    }

    @Test("Names that differ in one byte, in their length or in their kind have different marks")
    func marks() {
        let names = ["", "a", "b", "a\0", "aaaaaaaa", "aaaaaaaab", "aaaaaaaa\0", "aaaaaaaaaaaaaaaa"]
        var uses = names.map { self.use($0) }
        uses += names.map { AccessUse(AccessUser(accessor: "a"), .init(.read, .key, .beneath(ByteKey($0)))) }
        uses += names.map { AccessUse(AccessUser(accessor: "a"), .write(.key, $0)) }
        uses += names.map { AccessUse(AccessUser(accessor: "a"), .read(.service, $0)) }
        uses += [.any, .all, .single].map { AccessUse(AccessUser(accessor: "a"), .init(.read, .key, $0)) }
        #expect(Set(uses.map { self.mark($0).value }).count == uses.count)
    }

    @Test("Uses are forgotten after a day")
    func forgets() {
        var day = AccessDay()
        day.add(self.use("x"), count: 1, at: Self.start)
        day.add(self.use("x"), count: 2, at: Self.start + 23 * Self.hour)
        day.add(self.use("y"), count: 4, at: Self.start)
        #expect(day.rows(since: 0).rows.map(\.count).sorted() == [3, 4])
        #expect(day.rows(since: Self.start + Self.hour).rows.map(\.count) == [2])
        day.forget(before: Self.start + 25 * Self.hour)
        #expect(day.rows(since: 0).rows.map(\.count) == [2])
        day.forget(before: Self.start + 48 * Self.hour)
        #expect(day.rows(since: 0).rows.isEmpty)
    }

    @Test("Many keys of one folder become one use of the folder, and no count is lost")
    func joins() {
        var day = AccessDay(mostKeys: 10)
        for number in 0..<1000 {
            day.add(self.use("locks/\(number)/owner"), count: 1, at: Self.start)
            day.add(self.use("config/\(number % 5)"), count: 1, at: Self.start)
            day.add(self.use("locks/x", by: "b"), count: 1, at: Self.start)
        }
        let rows = day.rows(since: 0).rows
        #expect(rows.reduce(0) { $0 + $1.count } == 3000)
        let joined = rows.filter { $0.isJoined == true }
        #expect(joined.map(\.name) == ["locks/"] && joined.first?.accessor == "a")
        #expect(rows.count == 7)
    }

    @Test("A full record counts what does not fit")
    func bound() {
        var day = AccessDay(limit: 4)
        for number in 0..<10 { day.add(self.use("k", by: "t\(number)"), count: 2, at: Self.start) }
        #expect(day.rows(since: 0).rows.count == 4 && day.rows(since: 0).lost == 12)
        // A day later there is room again.
        day.add(self.use("k", by: "new"), count: 1, at: Self.start + 25 * Self.hour)
        #expect(day.rows(since: 0).rows.map(\.accessor) == ["new"] && day.rows(since: 0).lost == 0)
    }

    @Test("A long name is kept as a prefix, also from a report or a file")
    func longNames() {
        let long = String(repeating: "€", count: 20_000)
        let prefix = AccessQuestion.Scope.beneath(ByteKey(String(long.prefix(85))))
        #expect(self.use(long).question.scope == prefix)
        var row = AccessUseRow(self.use("k"), count: 1, last: Self.start)
        (row.match, row.name) = ("prefix", long)
        #expect(row.use?.question.scope == prefix)
        row.accessor = long
        #expect(row.use == nil)
    }

    @Test("A stored record is the same after it was read")
    func stored() throws {
        var day = AccessDay()
        let http = AccessUser(.http, node: "n", address: "10.0.0.1")
        let names = AccessUser(.dns, node: "n")
        let questions: [AccessQuestion] = [
            .read(.key, "a\"b"), .init(.write, .key, .beneath(ByteKey("a/"))), .init(.read, .service, .all),
            .init(.read, .node, .any), .write(.operator),
        ]
        for (number, question) in questions.enumerated() {
            day.add(AccessUse(http, question), count: 1, at: Self.start + UInt64(number) * Self.hour)
            day.add(AccessUse(names, question), count: 2, at: Self.start + 5 * Self.hour + 7)
            day.add(AccessUse(http, question), count: 3, at: Self.start + 6 * Self.hour)
        }
        var report = AccessUseReport()
        report.uses = day.stored
        var copy = AccessDay()
        copy.add(stored: try #require(AccessUseReport(bytes: report.bytes)).uses)
        func order(_ rows: [AccessUseRow]) -> [String] { rows.map { "\($0)" }.sorted() }
        for time in [0, Self.start + 2 * Self.hour, Self.start + 6 * Self.hour] {
            #expect(order(copy.rows(since: time).rows) == order(day.rows(since: time).rows))
        }
        #expect(AccessUseReport(bytes: Array("{\"uses\":1}".utf8)) == nil)
    }

    @Test("The last use of a token is the latest that any server knows")
    func tokens() {
        var (first, second) = (TokenUses(since: Self.start), TokenUses(since: Self.start + 9))
        first.note("a", at: Self.start)
        second.note("a", at: Self.start + 5 * Self.hour)
        second.note("b", at: Self.start)
        var (one, other) = (first, second)
        one.join(second, at: Self.start)
        other.join(first, at: Self.start)
        #expect(one == other && one.since == Self.start)
        var tokens = ["a", "b", "c", "new"].map { id in
            var token = AccessToken()
            (token.id, token.createTime) = (id, 1)
            return token
        }
        tokens[3].createTime = (Self.start + 9 * Self.hour) * 1_000_000_000
        #expect(one.unused(among: tokens, since: Self.start + 2 * Self.hour).map(\.id) == ["b", "c"])
        // Within the hour of the last use, the token counts as used.
        #expect(one.unused(among: tokens, since: Self.start + 10).map(\.id) == ["c"])
        one.forget(["b"])
        #expect(one.hours.keys.sorted() == ["a"])
    }

    @Test("The last uses of 170,000 tokens are all known, and travel in parts that fit into a request")
    func manyTokens() {
        var uses = TokenUses(since: Self.start)
        for number in 0..<170_000 { uses.note("10000000-0000-4000-8000-\(100_000_000_000 + number)", at: Self.start) }
        #expect(uses.hours.count == 170_000 && uses.completeSince == Self.start)
        var (other, report) = (TokenUses(since: Self.start), AccessUseReport())
        let parts = uses.parts
        for part in parts { other.join(part, at: Self.start) }
        report.tokens = parts.first
        #expect(other == uses && report.bytes.count < 2 << 20)
    }

    @Test("A full record of 0.4.0 is incomplete up to now, also after tokens were deleted")
    func fullOldRecord() throws {
        let file = #"{"uses":[],"lost":0,"tokens":{"hours":{"a":500000},"since":7,"isFull":true}}"#
        var uses = TokenUses(since: Self.start)
        uses.join(try #require(AccessUseReport(bytes: Array(file.utf8))?.tokens), at: Self.start + 5)
        uses.forget(["a"])
        var other = TokenUses(since: 7)
        other.join(uses, at: Self.start + 99)
        #expect(uses.completeSince == Self.start + 5 && other.completeSince == Self.start + 5)
    }

    @Test("Callers without a token get a quarter of a full record, and what gives way counts as lost")
    func roomWithoutToken() {
        var day = AccessDay(limit: 64)
        for number in 0..<64 { day.add(self.use("k", by: "t\(number)"), count: 1, at: Self.start + UInt64(number)) }
        for number in 0..<30 {
            day.add(AccessUse(AccessUser(.dns, node: "n\(number)"), .read(.node, "n")), count: 1, at: Self.start + 99)
        }
        let (rows, lost) = day.rows(since: 0)
        #expect(rows.count { $0.accessor == nil } == 16 && rows.count == 64 && lost == 30)
        #expect(rows.compactMap(\.accessor).sorted() == (16..<64).map { "t\($0)" })
    }

    @Test("The file has one row for a right that was used in each hour, and the rows of 0.4.0 are read too")
    func oneRow() {
        var day = AccessDay()
        day.add(stored: (0..<24).map { AccessUseRow(self.use("x"), count: 2, last: Self.start + $0 * Self.hour) })
        #expect(day.stored.map(\.count) == [48])
    }
}
