import HCL

extension HCLDocument {
    /// Names the first key that a valid document sets twice in one object. Released versions take the last value.
    public static func warningOfRepeat(in bytes: [UInt8], syntax: Syntax, file: String) -> String? {
        var limits = Limits()
        limits.refusesRepeats = true
        do throws(HCLError) {
            _ = try self.parse(bytes, syntax: syntax, file: file, limits: limits)
            return nil
        } catch {
            // JSON has no comments, so people write them under these keys.
            guard let name = error.repeated, name != "_comment", name != "//" else { return nil }
            return "\(file):\(error.position): \(name.prefix(64)) is set twice: only the last value has an effect"
        }
    }
}
