// One transaction and one reading of the catalog may be under way, also at the same time.
extension SyncState {
    /// A name that a Service may use only while no machine and no other namespace has it.
    public struct Claim: Sendable, Equatable {
        let key: String
        public let name: String
        public let namespace: String
    }

    public enum Outcome: Sendable, Equatable {
        case written
        /// The transaction may have been applied.
        case unknown
        /// Nothing was applied. The reasons are by the positions of the writes that are at fault.
        case refused([Int: String])
    }

    /// The Events of one version of a Service.
    private static let mostProblems: Int = 8

    // MARK: Reading

    public mutating func beginReading() { self.writtenMeanwhile = [] }

    /// - Parameter rows: nil if the reading has failed.
    public mutating func endReading(_ rows: SyncedRows?) {
        defer { self.writtenMeanwhile = nil }
        guard var rows, let written = self.writtenMeanwhile else { return }
        let before: SyncedRows? = self.stored
        for id in written.sorted() { rows.set(before?.instances[SyncedInstance.owner(of: id)]?[id], id: id) }
        self.stored = rows
        let keys: Set<String> = Set(rows.instances.keys).union(self.services.keys).union(self.planned.keys)
        for key in keys.sorted() where before == nil || before?.instances[key] != rows.instances[key] {
            self.mark(key)
            self.markRivals(of: key)
        }
        self.mark("")
    }

    /// Somebody else writes from now on. Nothing is written until the next reading.
    public mutating func forgetCatalog() {
        (self.stored, self.writtenMeanwhile, self.hasMappedAll) = (nil, nil, false)
        (self.changed, self.planned) = ([], [:])
        (self.isNameTaken, self.refusals) = ([:], [:])
    }

    // MARK: Names

    /// The claims that hold up their Services.
    public var openClaims: [Claim] {
        self.changed.filter { self.isNameTaken[$0] == nil }.sorted().compactMap(self.claim(of:))
    }

    public var allClaims: [Claim] { self.services.keys.sorted().compactMap(self.claim(of:)) }

    public mutating func settle(_ claim: Claim, isTaken: Bool) {
        guard self.claim(of: claim.key) == claim, self.isNameTaken[claim.key] != isTaken else { return }
        self.isNameTaken[claim.key] = isTaken
        self.markClaimants(of: claim.name)
    }

    private func claim(of key: String) -> Claim? {
        guard let service = self.services[key], !service.isGranted, let name = service.claim else { return nil }
        return Claim(key: key, name: name, namespace: service.source.meta.namespace)
    }

    /// `a-b` in `c` and `a` in `b-c` have one name. A grant wins, and then the Service that is in the catalog.
    private func isOutranked(_ claim: Claim) -> Bool {
        func rank(_ key: String) -> (Int, String) {
            if self.services[key]?.isGranted == true { return (0, key) }
            if self.isNameTaken[key] == true { return (3, key) }
            let isListed: Bool = self.stored?.instances[key]?.contains { $0.value.name == claim.name } ?? false
            return (isListed ? 1 : 2, key)
        }
        return self.claims[claim.name, default: []].contains { $0 != claim.key && rank($0) < rank(claim.key) }
    }

    private mutating func markRivals(of key: String) {
        guard let name = self.services[key]?.claim, self.claims[name, default: []].count > 1 else { return }
        self.markClaimants(of: name)
    }

    // MARK: Writing

    /// The next transaction. Small changes go first, so a large Service delays no other. Call `finish` before the next one.
    public mutating func nextWrites(atMost limit: Int) -> [SyncWrite] {
        guard self.incomplete.isSubset(of: [.hosts]), self.stored != nil else { return [] }
        for key in self.changed.sorted() { self.plan(key) }
        if self.changed.isEmpty { self.hasMappedAll = true }
        let sizes: [(Int, String)] = self.planned.map { ($0.value.count, $0.key) }
        var writes: [SyncWrite] = []
        for (_, key) in sizes.sorted(by: { $0 < $1 }).prefix(limit) {
            while writes.count < limit, let write = self.planned[key]?.popLast() { writes.append(write) }
            if self.planned[key]?.isEmpty == true { self.planned[key] = nil }
        }
        return writes
    }

    private mutating func plan(_ key: String) {
        var wanted: [String: SyncedInstance] = [:]
        var problems: [SyncProblem] = []
        if let service = self.services[key] {
            let claim: Claim? = self.claim(of: key)
            if claim != nil, self.isNameTaken[key] == nil { return }
            if service.source.kind == .nodePort, service.claim != nil, self.incomplete.contains(.hosts) { return }
            let slices: [EndpointSlice] = self.slices[key, default: [:]].sorted { $0.key < $1.key }.map(\.value)
            problems = service.problems
            if let claim, self.isNameTaken[key] == true || self.isOutranked(claim) {
                problems.append(service.refusal(of: claim.name, "belongs to a machine or another namespace"))
            } else {
                wanted = service.instances(of: slices, hosts: self.hosts, meshedPods: self.meshedPods)
            }
        }
        var writes: [SyncWrite] = SyncWrite.difference(from: self.stored?.instances[key] ?? [:], to: wanted)
        if key.isEmpty, let strays = self.stored?.strayChecks { writes += strays.map { SyncWrite.removeCheck(id: $0) } }
        self.changed.remove(key)
        self.planned[key] = writes.isEmpty ? nil : Array(writes.reversed())
        if writes.isEmpty { self.refusals[key] = nil }
        guard self.services[key] != nil else { return }
        if let text = self.refusals[key] { problems.append(SyncProblem(.notSynced, "the catalog refuses it: \(text)")) }
        self.note(Array(problems.suffix(Self.mostProblems)), of: key)
    }

    public mutating func finish(_ writes: [SyncWrite], _ outcome: Outcome) {
        guard self.stored != nil else { return }
        self.transactions += 1
        var again: Set<String> = []
        for (position, write) in writes.enumerated().reversed() {
            let key: String = write.owner
            switch outcome {
            case .written: self.record(write, isCertain: true)
            case .unknown:
                self.record(write, isCertain: false)
                again.insert(key)
            case .refused(let reasons):
                if reasons[position] == nil {
                    self.planned[key, default: []].append(write)
                } else if case .setCheck = write {
                    // Somebody may have removed the instance.
                    self.record(write, isCertain: false)
                    again.insert(key)
                } else if self.refusals[key] == nil {
                    self.refusals[key] = reasons[position]
                    again.insert(key)
                }
            }
            // The Service was deleted meanwhile.
            if case .register = write, self.services[key] == nil { again.insert(key) }
        }
        for key in again.sorted() { self.mark(key) }
        if case .refused = outcome { return }
        for key in Set(writes.map(\.owner)).sorted() { self.markRivals(of: key) }
    }

    private mutating func record(_ write: SyncWrite, isCertain: Bool) {
        if case .removeCheck(let id) = write, isCertain { self.stored?.strayChecks.removeAll { $0 == id } }
        guard var instance = write.instance else { return }
        instance.isDoubtful = !isCertain
        let isGone: Bool = if case .remove = write { isCertain } else { false }
        self.stored?.set(isGone ? nil : instance, id: instance.id)
        self.writtenMeanwhile?.insert(instance.id)
    }

    public var hasRefusals: Bool { !self.refusals.isEmpty }

    /// A refused write waits for this call, or for a change of its Service.
    public mutating func retryRefused() {
        for key in self.refusals.keys.sorted() { self.mark(key) }
    }

    // MARK: Problems

    private mutating func note(_ problems: [SyncProblem], of key: String) {
        let (known, waiting): ([SyncProblem], [SyncProblem]) = (self.problems[key] ?? [], self.untold[key] ?? [])
        let untold: [SyncProblem] = problems.filter { !known.contains($0) || waiting.contains($0) }
        self.problems[key] = problems.isEmpty ? nil : problems
        self.untold[key] = untold.isEmpty ? nil : untold
    }

    /// A problem is returned once while it lasts.
    public mutating func takeProblem() -> (service: ObjectMeta, problem: SyncProblem)? {
        guard let key = self.untold.keys.min(), let problem = self.untold[key]?.popLast() else { return nil }
        if self.untold[key]?.isEmpty == true { self.untold[key] = nil }
        return self.services[key].map { (service: $0.source.meta, problem: problem) }
    }

    /// The first Services with problems, in at most 512 bytes. Nil until each Service was mapped.
    public var problemSummary: String? {
        guard self.hasMappedAll else { return nil }
        let shown: [String] = self.problems.keys.sorted().prefix(3).map { key in
            "\(key) (\(self.problems[key]?.last?.reason.rawValue ?? ""))"
        }
        return shown.joined(separator: " ") + (self.problems.count > 3 ? " and more" : "")
    }
}
