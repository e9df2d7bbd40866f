/// How the program was called.
public enum Invocation {
    /// Returns `consul` when the program was called by that name.
    public static var programName: String { self.fileName == "consul" ? "consul" : "serai" }

    public static var fileName: String? { CommandLine.arguments.first?.split(separator: "/").last.map(String.init) }
}
