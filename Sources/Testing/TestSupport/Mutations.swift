import Glibc

/// Damaged forms of good inputs, for fuzzing a reader. `TEST_SEED` chooses them, and `FUZZ_FACTOR` multiplies their number.
/// `count` is `scaled`, so a floor on the results must be, too.
public struct Mutations: Sequence, IteratorProtocol {
    private let samples: [[UInt8]]
    private let words: [[UInt8]]
    private var left: Int
    private var random: SeededGenerator

    public static let seed: UInt64 = getenv("TEST_SEED").flatMap { UInt64(String(cString: $0)) } ?? 1
    public static let factor: Int = getenv("FUZZ_FACTOR").flatMap { Int(String(cString: $0)) } ?? 1
    private static let edges: [UInt8] = [0, 1, 0x0A, 0x0D, 0x20, 0x7F, 0x80, 0xC3, 0xFF]

    /// - Parameter words: what means something to the reader.
    public init(of samples: [[UInt8]], words: [String] = [], count: Int) {
        self.samples = samples
        self.words = (words + ["-1", "99999999999999999999"]).map { Array($0.utf8) }
        self.left = scaled(count) * Self.factor
        self.random = SeededGenerator(seed: Self.seed)
    }

    public mutating func next() -> [UInt8]? {
        if self.left == 0 { return nil }
        self.left -= 1
        var bytes: [UInt8] = self.random.pick(self.samples)
        for _ in 0...self.random.below(3) { self.change(&bytes) }
        return bytes
    }

    private mutating func change(_ bytes: inout [UInt8]) {
        let start: Int = self.random.below(bytes.count + 1)
        let span: Range<Int> = start..<Swift.min(bytes.count, start + 1 + self.random.below(12))
        switch self.random.below(8) {
        case 0: bytes.replaceSubrange(span.prefix(1), with: [UInt8(self.random.below(256))])
        case 1: bytes.replaceSubrange(span.prefix(1), with: [self.random.pick(Self.edges)])
        case 2: bytes.removeSubrange(span)
        case 3: bytes.insert(contentsOf: self.random.pick(self.words), at: start)
        case 4: bytes.replaceSubrange(span, with: self.random.pick(self.words))
        case 5:
            bytes.insert(
                contentsOf: repeatElement(Array(bytes[span]), count: self.random.pick([1, 2, 200])).joined(), at: start)
        case 6: bytes.removeSubrange(start...)
        default:
            let other: [UInt8] = self.random.pick(self.samples)
            bytes.replaceSubrange(span, with: other.dropFirst(self.random.below(other.count + 1)).prefix(40))
        }
    }
}
