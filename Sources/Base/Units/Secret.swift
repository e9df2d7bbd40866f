/// A token, password or key. Interpolating it does not compile, it has no encoding, and printing it shows `<hidden>`.
public struct Secret: Sendable, Equatable, ExpressibleByStringLiteral, CustomStringConvertible, CustomReflectable {
    /// The secret itself, only for whoever is meant to get it.
    public let exposed: String

    public static let hidden: String = "<hidden>"

    public init(_ text: String) { self.exposed = text }
    public init(stringLiteral text: StaticString) { self.exposed = text.description }

    public var isEmpty: Bool { self.exposed.isEmpty }
    public var description: String { Self.hidden }
    public var customMirror: Mirror { Mirror(self, children: [:]) }
}

extension DefaultStringInterpolation {
    /// Warnings are errors in this project. The compiler would pass over an overload that is `unavailable`.
    @available(*, deprecated, message: "a secret is no text: use `exposed` if it must be sent")
    public mutating func appendInterpolation(_ secret: Secret) { self.appendLiteral(Secret.hidden) }
}

/// Lets a `Codable` type encode a secret as text. The caller seals or protects the result.
@propertyWrapper
public struct EncodedSecret: Sendable, Equatable, Codable {
    public var wrappedValue: Secret

    public init(wrappedValue: Secret) { self.wrappedValue = wrappedValue }
    public init(from decoder: any Decoder) throws { self.wrappedValue = Secret(try String(from: decoder)) }

    public func encode(to encoder: any Encoder) throws { try self.wrappedValue.exposed.encode(to: encoder) }
}
