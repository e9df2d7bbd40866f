import NIOCore
import Raft
import Units

/// The Raft messages that wait to be written to one peer, limited in number and bytes. When the queue is full, the
/// oldest message that is not a snapshot chunk is dropped. Raft repeats unacknowledged messages, and newer messages are
/// more useful. A dropped chunk would delay the whole transfer by a timeout.
public struct RaftQueue: Sendable {
    private struct Item: Sendable {
        let message: Raft.Message
        let bytes: Int
        let isChunk: Bool
    }

    private var items: CircularBuffer<Item> = []
    public private(set) var bytes = 0
    public private(set) var dropped: UInt64 = 0
    private let messagesMax: Int
    private let bytesMax: Int

    public init(_ settings: TransportSettings) {
        self.messagesMax = settings.raftQueueMessages
        self.bytesMax = settings.raftQueueBytes.rawValue
    }

    public var count: Int { self.items.count }
    public var isEmpty: Bool { self.items.isEmpty }

    public mutating func append(_ message: Raft.Message) {
        let item = Item(message: message, bytes: Self.size(message), isChunk: Self.isChunk(message))
        while self.items.count >= self.messagesMax || self.bytes + item.bytes > self.bytesMax {
            guard let victim = self.items.firstIndex(where: { !$0.isChunk }) else {
                // Only chunks are queued. A message that is larger than the whole limit is accepted if the queue is empty.
                if self.items.isEmpty { break }
                self.dropped += 1
                return
            }
            self.bytes -= self.items.remove(at: victim).bytes
            self.dropped += 1
        }
        self.items.append(item)
        self.bytes += item.bytes
    }

    public mutating func popFirst() -> Raft.Message? {
        guard let item = self.items.popFirst() else { return nil }
        self.bytes -= item.bytes
        return item.message
    }

    public mutating func removeAll() {
        self.dropped += UInt64(self.items.count)
        self.items.removeAll()
        self.bytes = 0
    }

    private static func isChunk(_ message: Raft.Message) -> Bool {
        if case .snapshotChunk = message.body { return true }
        return false
    }

    /// The approximate size on the wire: 64 bytes for the message and 24 for each entry, plus the data.
    private static func size(_ message: Raft.Message) -> Int {
        switch message.body {
        case .append(let append): append.entries.reduce(64) { $0 + 24 + $1.payload.byteCount }
        case .snapshotChunk(let chunk): 256 + chunk.data.count
        case .voteRequest, .voteResponse, .appendResponse, .snapshotResponse, .timeoutNow, .readIndexRequest,
            .readIndexResponse:
            64
        }
    }
}
