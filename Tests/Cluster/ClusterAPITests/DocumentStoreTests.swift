import Certificates
import ClusterAPI
import FakeServer
import FoundationEssentials
import Protocol
import Registry
import Synchronization
import Testing
import Units

@Suite struct DocumentStoreTests {
    private let cluster = DocumentCluster()

    private func document(_ body: String, _ name: String = "a", alias: String = "") -> Document {
        Document(kind: "note", name: name, alias: alias, body: Array(body.utf8))
    }

    private func text(_ name: String = "a") async throws -> String? {
        try await DocumentStore(self.cluster).read("note", name).map { String(decoding: $0.body, as: UTF8.self) }
    }

    // MARK: - The feature level

    @Test func aLeaderThatStopsAtALowerLevelIsNoSuccess() async throws {
        await #expect(throws: ClusterError.self) {
            try await DocumentStore(self.cluster).prepareServers(for: Registry.highestLevel)
        }
        self.cluster.level(is: Registry.highestLevel)
        try await DocumentStore(self.cluster).prepareServers(for: Registry.highestLevel)
    }

    @Test func theFirstWriteRaisesTheFeatureLevelAndLaterOnesAskNobody() async throws {
        self.cluster.level(is: Registry.baseLevel - 1)
        let store = DocumentStore(self.cluster)
        #expect(try await store.put(self.document("1")) == .done)
        #expect(self.cluster.steps == ["raise", "write by n1"])
        #expect(try await store.put(self.document("2")) == .done)
        #expect(self.cluster.steps == ["raise", "write by n1", "write by n1"])
    }

    @Test func nothingIsWrittenIfTheLevelCannotBeRaised() async throws {
        self.cluster.level(is: Registry.baseLevel - 1)
        self.cluster.refusesLevel = true
        let store = DocumentStore(self.cluster)
        let refusal = ClusterError.refused(.unavailable, "upgrade first")
        await #expect(throws: refusal) { try await store.put(self.document("1")) }
        await #expect(throws: refusal) { try await store.delete("note", "a") }
        await #expect(throws: refusal) { try await store.change("note", "a") { _, _ in .put(self.document("1")) } }
        #expect(self.cluster.steps == ["raise", "raise", "raise"])
    }

    // MARK: - Put and delete

    @Test func aWriteForAnotherVersionOfTheDocumentChangesNothing() async throws {
        let store = DocumentStore(self.cluster, by: "me")
        #expect(try await store.put(self.document("1"), ifModifiedAt: 0) == .done)
        #expect(try await store.put(self.document("2"), ifModifiedAt: 0) == .outdated)
        #expect(try await store.delete("note", "a", ifModifiedAt: 1) == .outdated)
        #expect(try await self.text() == "1")
        let index = try #require(try await store.read("note", "a")).modifyIndex
        #expect(try await store.put(self.document("2"), ifModifiedAt: index) == .done)
        #expect(try await store.delete("note", "a") == .done)
        #expect(try await self.text() == nil)
        #expect(self.cluster.steps.allSatisfy { $0 == "write by me" })
    }

    @Test func whatTheStateMachineRefusesIsNotOutdated() async throws {
        let store = DocumentStore(self.cluster)
        #expect(try await store.put(self.document("1", alias: "x")) == .done)
        guard case .refused(let failure) = try await store.put(self.document("2", "b", alias: "x")) else {
            Issue.record("an alias that is taken was accepted")
            return
        }
        #expect(failure.text == "name 'x' aliases an existing note name")
    }

    // MARK: - Change

    /// Adds a letter to the document's text.
    private func add(_ letter: String, _ store: DocumentStore) async throws -> DocumentStore.Outcome {
        try await store.change("note", "a") { existing, registry in
            #expect(existing == registry.document("note", "a").value)
            return .put(self.document(String(decoding: existing?.body ?? [], as: UTF8.self) + letter))
        }
    }

    @Test func aChangeThatAnotherOvertakesIsMadeAgainFromTheNewState() async throws {
        self.cluster.overtake(times: 3) { count in self.document("\(count)") }
        let number = RequestNumber(client: 7, sequence: 1, lowestOutstanding: 1)
        #expect(try await self.add("x", DocumentStore(self.cluster, number: number)) == .done)
        #expect(try await self.text() == "3x")
        // Only the first command gets the request's number.
        #expect(self.cluster.steps == ["write 1 by n1"] + Array(repeating: "write by n1", count: 3))
    }

    @Test func aChangeThatIsOvertakenAgainAndAgainGivesUp() async throws {
        self.cluster.overtake(times: .max) { count in self.document("\(count)") }
        #expect(try await self.add("x", DocumentStore(self.cluster)) == .outdated)
        #expect(self.cluster.steps.count == 16)
    }

    @Test func noAttemptBeginsAfterTheDeadline() async throws {
        self.cluster.overtake(times: .max) { count in self.document("\(count)") }
        // Each write takes 3 s.
        let now: @Sendable () -> Instant = { Instant.start + .seconds(3 * UInt64(self.cluster.steps.count)) }
        let store = DocumentStore(self.cluster, readTimeout: .seconds(2), writeTimeout: .seconds(8), now: now)
        #expect(try await self.add("x", store) == .outdated)
        #expect(self.cluster.steps.count == 4)
    }

    @Test func aChangeMayKeepDeleteOrRefuse() async throws {
        let store = DocumentStore(self.cluster)
        #expect(try await store.change("note", "a") { _, _ in .delete } == .done)
        #expect(try await store.change("note", "a") { _, _ in .keep } == .done)
        #expect(self.cluster.steps.isEmpty)
        _ = try await store.put(self.document("1"))
        #expect(try await store.change("note", "a") { _, _ in .delete } == .done)
        #expect(try await self.text() == nil)
        await #expect(throws: ClusterError.refused(.invalid, "no")) {
            try await store.change("note", "a") { _, _ throws(ClusterError) in throw .refused(.invalid, "no") }
        }
    }
}

/// A cluster of one server that applies documents to a real registry.
private final class DocumentCluster: FakeServer {
    private struct State {
        var registry = Registry()
        var steps: [String] = []
        var refusesLevel = false
        /// How many times another client writes before a write arrives here, what it writes, and how often that has happened.
        var overtakings = 0
        var overtaken = 0
        var other: @Sendable (Int) -> Document = { _ in Document(kind: "", name: "", body: []) }

        mutating func apply(_ change: (inout LogCommand) -> Void) throws(ClusterError) -> LogResult {
            var envelope = LogEnvelope()
            envelope.format = 1
            change(&envelope.command)
            do {
                return try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1)).result
            } catch {
                throw .refused(.failed, "\(error)")
            }
        }
    }

    private let state = Mutex(State())
    let identity = LocalIdentity(
        nodeName: "n1", nodeUUID: "00000000-0000-8000-8000-000000000001", datacenter: "dc1", role: .server,
        advertiseAddress: "10.0.0.1", serverPort: 8300, httpPort: 8500, dnsPort: 8600)

    init() { self.level(is: Registry.baseLevel) }

    func level(is level: UInt32) {
        self.state.withLock { state in
            state.registry = Registry()
            _ = try? state.apply { $0.setFeatureLevel.level = level }
        }
    }

    var refusesLevel: Bool {
        get { self.state.withLock { $0.refusesLevel } }
        set { self.state.withLock { $0.refusesLevel = newValue } }
    }

    /// The requested steps, in order.
    var steps: [String] { self.state.withLock { $0.steps } }

    /// - Parameter other: what another client writes just before a write arrives here. Its argument counts from 1.
    func overtake(times: Int, _ other: @escaping @Sendable (Int) -> Document) {
        self.state.withLock { state in
            state.overtakings = times
            state.other = other
        }
    }

    private func write(_ command: LogCommand, _ step: String) throws(ClusterError) -> LogResult {
        try self.state.withLock { state throws(ClusterError) in
            state.steps.append(step)
            if state.overtaken < state.overtakings {
                state.overtaken += 1
                let document = state.other(state.overtaken)
                _ = try state.apply { command in
                    command.documentPut.kind = document.kind
                    command.documentPut.name = document.name
                    command.documentPut.body = .init(document.body)
                }
            }
            return try state.apply { $0 = command }
        }
    }

    func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult { try self.write(command, "write by \(identity)") }

    func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber
    ) async throws(ClusterError) -> LogResult { try self.write(command, "write \(number.sequence) by \(identity)") }

    var currentView: ReadView? { nil }

    func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView {
        #expect(consistency == .default)
        return ReadView(registry: self.state.withLock { $0.registry }, lastContact: .zero, knownLeader: true)
    }

    func raftAdmin(_ request: PeerRaftAdmin) async throws(ClusterError) {
        #expect(request.kind == .raiseFeatureLevel)
        try self.state.withLock { state throws(ClusterError) in
            state.steps.append("raise")
            if state.refusesLevel { throw .refused(.unavailable, "upgrade first") }
            _ = try state.apply { $0.setFeatureLevel.level = Registry.baseLevel }
        }
    }

    func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) { throw .noLeader }
}
