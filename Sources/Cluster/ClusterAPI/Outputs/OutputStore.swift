import Protocol
import Registry
import Synchronization
import Units

/// The newest outputs of checks, on a server. Only changes of status go through the log. An output that changes without
/// the status is stored here, and replaces the output in the catalog's row when the row is shown. The row's version
/// determines which of the two is newer, so that a change of status always wins, whichever arrives first.
///
/// The outputs are lost when the process ends. The senders notice that by `life` and send them again.
public final class OutputStore: Sendable {
    /// A random number for each start of the process; never 0.
    public let life: UInt64
    private let table: Mutex<OutputTable>

    /// The size limit of an output, in bytes. Agents may be configured to keep outputs of up to 64 KiB, plus a note
    /// about the length.
    private static let longest = 68 * 1024

    public init(life: UInt64, limit: ByteCount = .mebibytes(64)) {
        self.life = life
        self.table = Mutex(OutputTable(limit: limit))
    }

    /// The version grows with each change of an output.
    public var version: UInt64 { self.table.withLock { $0.version } }
    /// The number of outputs and their size in bytes.
    public var size: (outputs: Int, bytes: Int) { self.table.withLock { ($0.count, $0.bytes) } }

    // MARK: - Showing

    /// Replaces the output in each row with its newest one.
    public func update(_ checks: inout [HealthCheck]) {
        self.table.withLock { table in
            if !table.isEmpty { Self.update(&checks, table) }
        }
    }

    public func update(_ instances: inout [ServiceHealth]) {
        self.table.withLock { table in
            if table.isEmpty { return }
            for position in instances.indices { Self.update(&instances[position].checks, table) }
        }
    }

    private static func update(_ checks: inout [HealthCheck], _ table: OutputTable) {
        for position in checks.indices {
            let key = OutputKey(node: checks[position].node, check: checks[position].id)
            // The array is copied only if a row changes.
            if let text = table.text(of: key, at: checks[position].modifyIndex) { checks[position].output = text }
        }
    }

    // MARK: - Receiving

    /// Stores the outputs that a node reports for its own checks, whatever node name they contain. Returns the
    /// positions of the checks whose row has another status here. Either this server has not applied the node's write
    /// yet, or another write came after it.
    public func store(_ outputs: [PeerCheckOutput], ofNode node: String, in registry: Registry) -> [UInt32] {
        var behind: [UInt32] = []
        var found: [(OutputKey, OutputTable.Output)] = []
        for (position, output) in outputs.enumerated() where output.output.utf8.count <= Self.longest {
            guard let row = registry.check(output.check, onNode: node), row.status.rawValue == output.status else {
                behind.append(UInt32(position))
                continue
            }
            found.append(
                (
                    OutputKey(node: row.node, check: row.id),
                    OutputTable.Output(output.output, modifyIndex: row.modifyIndex, isOwn: true)
                ))
        }
        self.put(found)
        return behind
    }

    /// Stores outputs that another server has forwarded.
    public func store(passedOn outputs: [PeerCheckOutput], in registry: Registry) {
        var found: [(OutputKey, OutputTable.Output)] = []
        for output in outputs where output.output.utf8.count <= Self.longest {
            // If this server has a newer row, the output belongs to an old one. If its row is older or missing, the new
            // one will follow.
            if let row = registry.check(output.check, onNode: output.node), row.modifyIndex > output.modifyIndex {
                continue
            }
            found.append(
                (
                    OutputKey(node: output.node, check: output.check),
                    OutputTable.Output(output.output, modifyIndex: output.modifyIndex, isOwn: false)
                ))
        }
        self.put(found)
    }

    private func put(_ outputs: [(OutputKey, OutputTable.Output)]) {
        if outputs.isEmpty { return }
        self.table.withLock { table in
            for (key, output) in outputs { table.put(output, of: key) }
        }
    }

    /// Removes the outputs whose rows have changed or gone. Those whose rows this state may not have yet stay.
    public func removeOutdated(in registry: Registry) {
        // Readers must not wait for the look-ups.
        let outdated: [(key: OutputKey, modifyIndex: UInt64)] = self.table.withLock { $0.rowVersions }.filter {
            $1 <= registry.shownIndex && registry.check($0.check, onNode: $0.node)?.modifyIndex != $1
        }
        self.table.withLock { $0.remove(outdated) }
    }

    // MARK: - Forwarding

    public func isOwn(_ key: OutputKey) -> Bool { self.table.withLock { $0[key]?.isOwn == true } }
    public func takeNews() -> Set<OutputKey> { self.table.withLock { $0.takeNews() } }
    public var own: [OutputKey] { self.table.withLock { $0.own } }
    public var hasOwn: Bool { self.table.withLock { $0.hasOwn } }

    /// Returns the first of these outputs for one report. Outputs that no longer exist or that another server now
    /// reports are skipped.
    public func report(_ keys: inout ArraySlice<OutputKey>) -> [PeerCheckOutput] {
        self.table.withLock { table in
            var outputs: [PeerCheckOutput] = []
            var bytes = 0
            while let key = keys.first, outputs.count < OutputBatch.outputsMax, bytes < OutputBatch.bytesMax {
                keys.removeFirst()
                guard let known = table[key], known.isOwn else { continue }
                var output = PeerCheckOutput()
                output.node = key.node
                output.check = key.check
                output.output = known.text
                output.modifyIndex = known.modifyIndex
                outputs.append(output)
                bytes += known.text.utf8.count
            }
            return outputs
        }
    }
}

/// The limits of one report. It is much smaller than a transport frame, even if the longest output is its last one.
public enum OutputBatch {
    public static let outputsMax = 1024
    public static let bytesMax = 512 * 1024
}
