import Files
import FoundationEssentials
import HTTPAPI
import NIOPosix
import TextFiles

extension BootstrapReset {
    /// The file `acl-bootstrap-reset` in a server's data directory, as in Consul. Reads and writes run on threads that may
    /// block.
    static func file(in directory: String) -> BootstrapReset {
        let path = "\(directory)/acl-bootstrap-reset"
        return BootstrapReset(
            read: {
                let text = try? await NIOThreadPool.singleton.runIfActive {
                    try PlainText.string(OpenFile(reading: path, waits: false).readToEnd(atMost: 1 << 20))
                }
                let words = text?.split(whereSeparator: \.isWhitespace) ?? []
                return words.count == 1 ? UInt64(words[0]) : nil
            },
            remove: {
                _ = try? await NIOThreadPool.singleton.runIfActive { try FileManager.default.removeItem(atPath: path) }
            })
    }
}
