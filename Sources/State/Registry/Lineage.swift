/// A state of the primary datacenter's shared documents.
public struct CopyPoint: Sendable, Hashable, Codable, LosslessStringConvertible {
    public var epoch: UInt64
    /// The primary's index of the last change.
    public var index: UInt64

    public init(epoch: UInt64, index: UInt64) { (self.epoch, self.index) = (epoch, index) }

    public init?(_ text: String) {
        let parts: [Substring] = text.split(separator: "-", maxSplits: 1)
        guard parts.count == 2, let epoch = UInt64(parts[0], radix: 16), let index = UInt64(parts[1]) else {
            return nil
        }
        self.init(epoch: epoch, index: index)
    }

    public var description: String { "\(String(self.epoch, radix: 16))-\(self.index)" }
}

/// The states that a primary's shared documents have had. Each term that changes them is an epoch with an id of its own.
/// Servers whose disks went back begin a new term. So the states that they have lost never count as their past again.
public struct Lineage: Sendable, Equatable {
    /// The last point of each earlier epoch, the oldest first.
    private var ended: [CopyPoint] = []
    public private(set) var present: CopyPoint
    private var term: UInt64 = 0

    public static let name: String = "lineage"
    private static let epochsMax: Int = 256

    /// - Parameter id: a random number.
    public init(id: UInt64) { self.present = CopyPoint(epoch: id, index: 0) }

    /// The document's modify index is that of the last change.
    init?(_ document: Document) {
        var reader = RowReader(document.body)
        guard let id = try? reader.number(), let term = try? reader.number() else { return nil }
        (self.present, self.term) = (CopyPoint(epoch: id, index: document.modifyIndex), term)
        while !reader.isAtEnd {
            guard let epoch = try? reader.number(), let index = try? reader.number() else { return nil }
            self.ended.append(CopyPoint(epoch: epoch, index: index))
        }
    }

    public var document: Document {
        var writer = RowWriter()
        for number in [self.present.epoch, self.term] + self.ended.flatMap({ [$0.epoch, $0.index] }) {
            writer.number(number)
        }
        return Document(kind: Registry.copyKind, name: Self.name, body: writer.output, modifyIndex: self.present.index)
    }

    public func contains(_ point: CopyPoint) -> Bool {
        (self.ended + [self.present]).contains { $0.epoch == point.epoch && $0.index >= point.index }
    }

    /// - Parameter id: for the next epoch, if one begins.
    mutating func noteChange(at index: UInt64, term: UInt64, id: UInt64) {
        if term != self.term {
            self.ended = (self.ended + [self.present]).suffix(Self.epochsMax)
            (self.present.epoch, self.term) = (id, term)
        }
        self.present.index = index
    }
}
