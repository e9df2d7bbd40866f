import Forwarding
import Gzip
import NIOCore
import Units

// Compresses answers for clients that accept gzip (RFC 9110 §8.4.1.3). Like Consul, it compresses answers of any size
// and type, except streams.

/// True if `Accept-Encoding` contains gzip with a weight above zero (RFC 9110 §12.5.3). Like for Consul, `*` is not enough.
func gzipIsAccepted(_ header: String) -> Bool {
    // Most clients send one of the simple forms.
    if header == "gzip" { return true }
    if !header.utf8.contains(where: { lowered($0) == UInt8(ascii: "g") }) { return false }
    return acceptsGzip(among: header)
}

private func acceptsGzip(among header: String) -> Bool {
    header.split(separator: ",").contains { element in
        let parts = element.split(separator: ";", omittingEmptySubsequences: false).map { $0.trimmingSpaces }
        guard let coding = parts.first, equalsIgnoringCase(coding.utf8, "gzip".utf8) else { return false }
        return parts.dropFirst().allSatisfy { parameter in
            !parameter.lowercased().hasPrefix("q=") || Double(parameter.dropFirst(2)).map { $0 > 0 } ?? false
        }
    }
}

extension Substring {
    public var trimmingSpaces: Substring {
        let isSpace: (Character) -> Bool = { $0 == " " || $0 == "\t" }
        guard let first = self.firstIndex(where: { !isSpace($0) }), let last = self.lastIndex(where: { !isSpace($0) })
        else { return "" }
        return self[first...last]
    }
}

extension APIResponse {
    /// Up to this size in bytes, compression takes less time than a switch to another thread and back. Larger answers
    /// must not be compressed on an event loop.
    private static let compressedOnLoopMax = 16_384

    /// True if `compressed` may be used on an event loop.
    var isQuicklyCompressed: Bool {
        self.body.readableBytes <= Self.compressedOnLoopMax || self.cached?.isCompressed ?? false
    }

    /// The same answer with its body compressed by gzip.
    var compressed: APIResponse {
        guard self.stream == nil, !self.isArchive, self.body.readableBytes > 0,
            let body = self.cached?.compressed ?? GzipWriter.compress(self.body)
        else {
            return self
        }
        var response = self
        response.body = body
        response.headers.append(("Content-Encoding", "gzip"))
        return response
    }

    /// True for gzip files.
    private var isArchive: Bool { self.content == .gzip || self.content == .forwarded("application/x-gzip") }
}
