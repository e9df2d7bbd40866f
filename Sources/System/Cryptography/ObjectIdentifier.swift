import SwiftASN1
import Units

/// The ASN.1 identifier of an algorithm, an extension or a part of a name, such as `2.5.29.17`.
public struct ObjectIdentifier: Sendable, Hashable, CustomStringConvertible {
    private let value: ASN1ObjectIdentifier

    /// The numbers between the dots; at least two.
    public init(_ first: UInt, _ second: UInt, _ more: UInt...) {
        let value: ASN1ObjectIdentifier? = try? ASN1ObjectIdentifier(elements: [first, second] + more)
        // It fails only for fewer than two numbers.
        self.value = value!
    }

    init(_ value: ASN1ObjectIdentifier) { self.value = value }

    var der: [UInt8] {
        var serializer = SwiftASN1.DER.Serializer()
        let done: Void? = try? serializer.serialize(self.value)
        invariant(done != nil, "\(self) can't be written")
        return serializer.serializedBytes
    }

    public var description: String {
        // The first number is at most 2. The library would show 2.999 as 26.39.
        var numbers: [UInt] = self.value.oidComponents
        if numbers[0] > 2 { (numbers[0], numbers[1]) = (2, (numbers[0] - 2) * 40 + numbers[1]) }
        return numbers.map { "\($0)" }.joined(separator: ".")
    }
}

extension ObjectIdentifier {
    static let basicConstraints = ObjectIdentifier(2, 5, 29, 19)
    static let keyUsage = ObjectIdentifier(2, 5, 29, 15)
    static let extendedKeyUsage = ObjectIdentifier(2, 5, 29, 37)
    static let alternativeNames = ObjectIdentifier(2, 5, 29, 17)
    static let subjectKeyIdentifier = ObjectIdentifier(2, 5, 29, 14)
    static let authorityKeyIdentifier = ObjectIdentifier(2, 5, 29, 35)
    /// PKCS #9: the extensions that a request asks for.
    static let extensionRequest = ObjectIdentifier(1, 2, 840, 113549, 1, 9, 14)
}
