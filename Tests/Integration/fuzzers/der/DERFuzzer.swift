import Cryptography
import FuzzDriver
import Units

/// Input: a public or private key in DER, or a text with blocks of PEM. It must be refused, or be the same after it was
/// written and read again. DER has one encoding for each key, so no other bytes may follow one.
private func check(_ input: [UInt8]) {
    checkKeys(input)
    for block in (try? PEM.all(in: String(decoding: input, as: UTF8.self))) ?? [] {
        invariant((try? PEM(block.text)) == block, "\(block) changes when it is written")
        checkKeys(block.bytes)
    }
}

private func checkKeys(_ der: [UInt8]) {
    if let key = try? PublicKey(der: der) {
        invariant(key.der == der, "a part of the bytes was ignored")
        invariant(key.bits >= 256 && key.identifier.count == 20, "a key of \(key.bits) bits")
        invariant((try? PublicKey(der: der + [0])) == nil, "bytes may follow a key")
        invariant((try? PublicKey(der: Array(der.dropLast()))) == nil, "a key may be cut off")
    }
    for label in ["PRIVATE KEY", "EC PRIVATE KEY"] {
        guard let key = try? PrivateKey(PEM(label: label, bytes: der)) else { continue }
        invariant((try? PrivateKey(pem: key.pem))?.publicKey == key.publicKey, "a key changes when it is written")
    }
}

@main
struct Fuzzer {
    static func main() { FuzzDriver.run(check) }
}
