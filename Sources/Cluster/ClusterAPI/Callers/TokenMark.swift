/// Stands for a token in the tables of this process. It is a hash with a key that Swift draws for each process. So the
/// secret itself is not kept, and the time of a comparison tells nobody anything about it.
public struct TokenMark: Sendable, Hashable {
    @usableFromInline let first: Int
    @usableFromInline let second: Int

    public init(_ token: String) {
        var token = token
        (self.first, self.second) = token.withUTF8 { (Self.hash($0, 1), Self.hash($0, 2)) }
    }

    private static func hash(_ bytes: UnsafeBufferPointer<UInt8>, _ number: UInt8) -> Int {
        var hasher = Hasher()
        hasher.combine(number)
        hasher.combine(bytes: UnsafeRawBufferPointer(bytes))
        return hasher.finalize()
    }

    @inlinable
    public static func == (left: TokenMark, right: TokenMark) -> Bool {
        left.first == right.first && left.second == right.second
    }

    @inlinable
    public func hash(into hasher: inout Hasher) { hasher.combine(self.first) }
}
