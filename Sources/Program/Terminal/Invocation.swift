/// How the program was called.
package enum Invocation {
    /// Returns `consul` when the program was called by that name.
    package static var programName: String { self.fileName == "consul" ? "consul" : "serai" }

    package static var fileName: String? { CommandLine.arguments.first?.split(separator: "/").last.map(String.init) }
}
