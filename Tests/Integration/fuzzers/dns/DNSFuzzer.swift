import DNSCodec
import FuzzDriver
import Units

/// Input: a DNS packet. The decoder must refuse it, or encoding the message and decoding it again must give the same
/// message, complete or truncated.
private func check(_ packet: [UInt8]) {
    guard let message = try? DNSMessage(decoding: packet) else { return }
    do throws(DNSCodecError) {
        let again = try DNSMessage(decoding: try message.encoded())
        if again.truncated && !message.truncated {
            invariant(again.answers == Array(message.answers.prefix(again.answers.count)), "\(message)")
        } else {
            invariant(again == message, "\(message) became \(again)")
        }
        let cut = try message.encoded(limit: 512)
        invariant(cut.count <= 512, "\(cut.count) bytes where 512 are allowed")
        _ = try DNSMessage(decoding: cut)
    } catch {
        // This is the only case in which the decoder accepts more than the encoder.
        invariant(error == .valueTooLarge(field: "OPT options"), "\(error)")
    }
}

@main
struct Fuzzer {
    static func main() { FuzzDriver.run(check) }
}
