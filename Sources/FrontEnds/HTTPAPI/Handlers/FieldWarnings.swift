import Logging
import Threads

extension APIResponse {
    fileprivate static let warningsMax: Int = 8

    /// Adds the first of the warnings. They may contain any text, and a proxy may allow only 4 KiB of headers.
    public func warning(of warnings: [String]) -> APIResponse {
        var seen: Set<String> = []
        let different: [String] = warnings.filter { seen.insert($0).inserted }
        let response: APIResponse = different.prefix(Self.warningsMax).reduce(self) { response, text in
            let bytes: [UInt8] = text.utf8.prefix(400).map { (0x20..<0x7F).contains($0) ? $0 : UInt8(ascii: "?") }
            return response.warning(String(decoding: bytes, as: UTF8.self))
        }
        return different.count > Self.warningsMax ? response.warning("and more") : response
    }
}

extension HTTPAPI {
    /// Tells the sender of an accepted write, and the log. Most programs never look at the header.
    /// - Parameter subject: the id or name of what was registered.
    public func reporting(
        _ warnings: [String], about subject: String, kind: String = "registration", in response: APIResponse
    ) -> APIResponse {
        for text in warnings.prefix(APIResponse.warningsMax) where self.fieldWarnings.isNew("", of: text) {
            self.logger.warning(
                "a \(kind) has a doubtful field", metadata: ["id": "\(subject.prefix(128))", "reason": "\(text)"])
        }
        return response.warning(of: warnings)
    }
}
