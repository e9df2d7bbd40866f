import Units

/// Compares earlier versions of records with the present ones, and makes the writes that bring them back. The versions come
/// from a backup or from the journal. Only the undo of a creation deletes a record.
public struct UndoPlanner: Sendable {
    let overwrites: Bool
    let operationsMax: Int
    let bytesMax: Int
    /// The number of further keys whose values the plan shows.
    public var valuesLeft: Int = 0
    var plan = UndoPlan()
    /// The next transaction, without its closing bracket.
    var transaction: [UInt8] = []
    var changes: [UndoPlan.Change] = []
    /// The records that are no keys. Their order is decided at the end.
    var pending: [(target: UndoRecord?, present: UndoRecord?)] = []

    static let erased: String = "its old values were erased"

    /// - Parameters:
    ///   - overwrites: false leaves a record with other content as it is.
    ///   - operationsMax: for one transaction, like `bytesMax`.
    public init(overwrites: Bool, operationsMax: Int, bytesMax: Int) {
        (self.overwrites, self.operationsMax, self.bytesMax) = (overwrites, operationsMax, bytesMax)
    }

    public mutating func finish() -> UndoPlan {
        self.endTransaction()
        let keys: [UndoPlan.Write] = self.plan.Writes
        self.plan.Writes = []
        self.addPending()
        self.plan.Writes += keys
        return self.plan
    }

    public mutating func skip(_ kind: RecordKind, _ name: String, because reason: String) {
        self.plan.Skipped.append(UndoPlan.Omission(Kind: kind, Name: name, Reason: reason))
    }

    public mutating func skipErased(_ record: DocumentName) {
        self.skip(record.kind, record.name, because: Self.erased)
    }

    mutating func add(_ method: String, _ path: String, _ body: [UInt8], _ changes: [UndoPlan.Change]) {
        self.plan.Writes.append(UndoPlan.Write(Method: method, Path: path, Body: Base64.encode(body), Changes: changes))
    }
}
