import Glibc

/// Makes a plain `swift test` run one test after another. Some tests have deadlines, and others keep all threads busy for
/// seconds. A package can't pass options to Swift Testing, so the loader calls this function before the tests start.
@section(".init_array") @used
private let runOneTestAtATime: @convention(c) () -> Void = {
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", "1", 0)
}
