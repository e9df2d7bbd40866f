import Files
import Glibc

/// Asks the person at the terminal.
public enum Question {
    /// False if any standard stream is redirected, and for a job in the background. A program is at work then.
    public static var canBeAsked: Bool { (0...2).allSatisfy { isatty($0) == 1 } && tcgetpgrp(0) == getpgrp() }

    /// A typed command leads its process group. The commands of a script don't, and must not wait for an answer.
    public static var isTyped: Bool { self.canBeAsked && getpgrp() == getpid() }

    /// True only for the answer `yes`. Ten minutes without an answer count as a no.
    public static func isAgreed(_ question: String) -> Bool {
        Output.prompt(question)
        var input = pollfd(fd: 0, events: Int16(POLLIN), revents: 0)
        guard poll(&input, 1, 600_000) == 1, let line = try? OpenFile.standardInput.read(upTo: 256), !line.isEmpty
        else {
            Output.prompt("\n")
            return false
        }
        return String(decoding: line, as: UTF8.self).lowercased().split(whereSeparator: \.isWhitespace) == ["yes"]
    }
}
