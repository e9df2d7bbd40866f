/// Passes a check to libFuzzer, which calls it with one input after another until the time limit.
public enum FuzzDriver {
    // This is set once before libFuzzer begins, and libFuzzer uses only one thread.
    fileprivate nonisolated(unsafe) static var check: ([UInt8]) -> Void = { _ in }

    /// - Parameter check: must trap when an invariant is violated, and return for every other input.
    public static func run(_ check: @escaping ([UInt8]) -> Void) {
        self.check = check
        var count = CommandLine.argc
        var arguments = CommandLine.unsafeArgv
        _ = runDriver(&count, &arguments, fuzzOneInput)
    }
}

/// libFuzzer's own `main` function is linked too and requires a function with this name.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ bytes: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    FuzzDriver.check(Array(UnsafeBufferPointer(start: bytes, count: count)))
    return 0
}

@_silgen_name("LLVMFuzzerRunDriver")
private func runDriver(
    _ count: UnsafeMutablePointer<CInt>,
    _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>>,
    _ body: @convention(c) (UnsafePointer<UInt8>?, Int) -> CInt
) -> CInt
