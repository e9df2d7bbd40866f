import FuzzDriver
import NIOCore
import Protocol
import Raft
import SwiftProtobuf
import Transport
import Units

/// Input: the bytes of a connection, split into two pieces at the position in the first byte. The frames or the error
/// must not depend on the split. A Raft message in a frame must be refused, or be encoded to the same message.
/// Our decoder must agree with SwiftProtobuf's about the whole input as one message.
private func check(_ input: [UInt8]) {
    guard let first = input.first else { return }
    let ours = try? input.withUnsafeBytes { try PeerFrame(wire: $0) }
    let theirs = try? PeerFrame(serializedBytes: input)
    // As text, because a number may be NaN.
    invariant(ours == theirs || ours?.textFormatString() == theirs?.textFormatString(), "SwiftProtobuf differs")
    let stream = Array(input.dropFirst())
    let whole = read([stream])
    let cut = min(Int(first), stream.count)
    let pieces = read([Array(stream[..<cut]), Array(stream[cut...])])
    invariant(whole.frames == pieces.frames && whole.error == pieces.error, "\(whole) and \(pieces)")
    for case .message(let frame) in whole.frames {
        guard case .raft(let wire) = frame.kind, let message = try? RaftWire.decode(wire) else { continue }
        let again = try? RaftWire.decode(RaftWire.encode(message))
        invariant(again == message, "\(message) became \(String(describing: again))")
    }
}

private func read(_ pieces: [[UInt8]]) -> (frames: [FrameReader.Frame], error: FrameError?) {
    var reader = FrameReader(limit: 64 * 1024)
    var frames: [FrameReader.Frame] = []
    for piece in pieces {
        reader.append(ByteBuffer(bytes: piece))
        do throws(FrameError) {
            while let frame = try reader.next() { frames.append(frame) }
        } catch {
            return (frames, error)
        }
    }
    return (frames, nil)
}

@main
struct Fuzzer {
    static func main() { FuzzDriver.run(check) }
}
