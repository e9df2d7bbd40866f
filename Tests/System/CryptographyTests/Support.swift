import Foundation
import Testing

func bytes(_ hex: String) -> [UInt8] {
    let digits = hex.filter { !$0.isWhitespace }.compactMap { $0.hexDigitValue }
    return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
}

/// OpenSSL's own program. It checks the output of this module and creates its input.
enum Program {
    struct Failure: Error { let text: String }

    /// Returns the program's output. An argument that is a key of `files` is replaced with the path of a file that has
    /// this content.
    static func run(_ arguments: String..., files: [String: [UInt8]] = [:]) throws -> String {
        let folder = FileManager.default.temporaryDirectory.appending(path: "serai-openssl-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        for (name, content) in files { try Data(content).write(to: folder.appending(path: name)) }
        let program = Process()
        program.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        program.arguments = ["openssl"] + arguments
        program.currentDirectoryURL = folder
        let output = Pipe()
        let errors = folder.appending(path: "errors")
        try Data().write(to: errors)
        program.standardOutput = output
        program.standardError = try FileHandle(forWritingTo: errors)
        try program.run()
        let text = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        program.waitUntilExit()
        guard program.terminationStatus == 0 else {
            throw Failure(text: String(decoding: try Data(contentsOf: errors), as: UTF8.self))
        }
        return text
    }
}
