import Processes
import Units

/// Runs a watch's program with the result on standard input and the index in `CONSUL_INDEX`.
public struct WatchScript: Sendable {
    /// The number of bytes that are kept from the end of the program's output.
    public static let outputLimit = 4096

    public var words: [String]
    /// True when the program writes to the same output as this process. False to keep its output.
    public var inheritsOutput: Bool

    public init(_ words: [String], inheritsOutput: Bool = false) {
        self.words = words
        self.inheritsOutput = inheritsOutput
    }

    public struct Result: Sendable {
        /// Nil for exit code 0. Otherwise the reason: `exit status 3`, `signal: terminated`.
        public var failure: String?
        public var output: String
    }

    /// Returns when the program has ended. If the task is cancelled, the program and its child processes get SIGTERM,
    /// and SIGKILL 2 s later.
    public func run(index: UInt64, json: [UInt8]) async throws -> Result {
        let program = Program(
            self.words, environment: ["CONSUL_INDEX": "\(index)"], input: .bytes(json + [UInt8(ascii: "\n")]),
            output: self.inheritsOutput ? .inherited : .read)
        let outcome = try await program.run(RunLimits(grace: .seconds(2), outputMax: Self.outputLimit))
        return Result(
            failure: outcome.ending == .code(0) ? nil : outcome.ending?.text, output: outcome.output.text)
    }
}
