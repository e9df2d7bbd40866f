import ClusterAPI
import Protocol
import Registry

// Outputs of checks change without the log and without a new index. So every response with checks must get the newest
// outputs. A client agent keeps the rows unchanged, because its views come from the log.
extension HTTPAPI {
    public func newest(_ checks: [HealthCheck]) -> [HealthCheck] {
        guard let outputs = self.outputs else { return checks }
        var checks = checks
        outputs.update(&checks)
        return checks
    }

    public func newest(_ instances: [ServiceHealth]) -> [ServiceHealth] {
        guard let outputs = self.outputs else { return instances }
        var instances = instances
        outputs.update(&instances)
        return instances
    }

    public func newest(_ rows: [LogTxnRow]) -> [LogTxnRow] {
        rows.map { row in
            guard case .check(var found)? = row.kind else { return row }
            let check = HealthCheck(shown: found.check, tags: [], found.indexes.create, found.indexes.modify)
            found.check.output = self.newest([check])[0].output
            var row = row
            row.kind = .check(found)
            return row
        }
    }
}
