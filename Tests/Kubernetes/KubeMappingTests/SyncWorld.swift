import JSON
import KubeMapping
import Testing

/// A `SyncState` with a catalog that obeys the JSON of its transactions.
struct SyncWorld {
    var state = SyncState(grants: NameGrants(["shop": ["web", "pay-*"]]), syncsByDefault: true)
    /// Both are by the instance's id.
    var rows: [String: JSONValue] = [:]
    var checks: [String: JSONValue] = [:]
    var takenNames: Set<String> = []
    var refusedNames: Set<String> = []

    init() {
        self.state.list(services: [])
        self.state.list(slices: [])
        self.state.list(pods: [])
        self.state.list(hosts: [])
        self.compare()
    }

    /// `NAME ADDRESS:PORT STATUS` of each instance.
    var lines: [String] {
        var lines: [String] = []
        for (id, row) in self.rows {
            let (name, address): (String, String) = (row["Service"].text ?? "", row["Address"].text ?? "")
            let status: String = self.checks[id]?["Status"].text ?? "unchecked"
            lines.append("\(name) \(address):\(row["Port"].integer ?? 0) \(status)")
        }
        return lines.sorted()
    }

    var reading: SyncedRows {
        var found = SyncedRows()
        for row in self.rows.values { found.add(service: row) }
        for row in self.checks.values { found.add(check: row) }
        return found
    }

    mutating func compare() {
        let found: SyncedRows = self.reading
        self.state.beginReading()
        self.state.endReading(found)
    }

    mutating func next(_ limit: Int) -> [SyncWrite] {
        for claim in self.state.allClaims { self.state.settle(claim, isTaken: self.takenNames.contains(claim.name)) }
        return self.state.nextWrites(atMost: limit)
    }

    mutating func apply(_ writes: [SyncWrite]) -> SyncState.Outcome {
        for (position, write) in writes.enumerated() {
            if case .register(let new) = write, self.refusedNames.contains(new.name) {
                return .refused([position: "no"])
            }
            if case .setCheck(let old) = write, self.rows[old.id] == nil { return .refused([position: "missing"]) }
        }
        for operation in writes.flatMap({ $0.operations(on: "node") }) {
            let (row, check): (JSONValue, JSONValue) = (operation["Service"]["Service"], operation["Check"]["Check"])
            if let id = check["ServiceID"].text { self.checks[id] = check }
            guard let id = row["ID"].text else { continue }
            if operation["Service"]["Verb"].text == "set" { self.rows[id] = row } else { self.remove(id) }
        }
        return .written
    }

    mutating func remove(_ id: String) {
        self.rows[id] = nil
        self.checks[id] = nil
    }

    /// Returns the number of writes.
    @discardableResult
    mutating func settle() -> Int {
        var count: Int = 0
        for _ in 0..<100 {
            let writes: [SyncWrite] = self.next(8)
            if writes.isEmpty { return count }
            count += writes.count
            let outcome: SyncState.Outcome = self.apply(writes)
            self.state.finish(writes, outcome)
        }
        Issue.record("the writes don't end")
        return count
    }

    mutating func events() -> [String] {
        var events: [String] = []
        while let news = self.state.takeProblem() { events.append(news.problem.reason.rawValue) }
        return events
    }

    mutating func service(
        _ name: String, in namespace: String = "shop", type: String = "ClusterIP", _ annotations: [String: String] = [:]
    ) throws {
        let text: String = """
            {"metadata": {"namespace": "\(namespace)", "name": "\(name)"},
             "spec": {"type": "\(type)", "ports": [{"name": "http", "port": 80, "nodePort": 30080}]},
             "status": {"loadBalancer": {"ingress": [{"hostname": "lb.example"}]}}}
            """
        var service = KubeService(try JSONValue.parse(text))
        service.meta.annotations = annotations
        self.state.set(service: service, at: service.meta.key)
    }

    /// The Nth endpoint has the address 10.0.0.N, and the pod `NAME-N`.
    mutating func slice(_ name: String, in namespace: String = "shop", ready: [Bool] = [true]) throws {
        let endpoints: [String] = ready.indices.map { number in
            """
            {"addresses": ["10.0.0.\(number)"], "conditions": {"ready": \(ready[number])}, "nodeName": "n",
             "targetRef": {"uid": "\(name)-\(number)"}}
            """
        }
        let text: String = """
            {"metadata": {"namespace": "\(namespace)", "name": "\(name)", "labels": {"kubernetes.io/service-name": "\(name)"}},
             "ports": [{"name": "http", "port": 8080}], "endpoints": [\(endpoints.joined(separator: ","))]}
            """
        let slice = EndpointSlice(try JSONValue.parse(text))
        self.state.set(slice: slice, at: slice.meta.key)
    }

    mutating func meshedPod(_ uid: String, exists: Bool) {
        self.state.set(pod: InjectedPod(JSONValue(["metadata": JSONValue(texts: ["uid": uid])])), exists: exists)
    }
}
