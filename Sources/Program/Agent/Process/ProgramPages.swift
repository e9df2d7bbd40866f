import Files
import Glibc
import Units

/// The pages of the program. The start of an agent needs about half of them once.
enum ProgramPages {
    private static let afterStart = Duration.seconds(10)

    /// Unmaps them all, some time after the start. The kernel maps those that are used again, without reading the disk. The
    /// others no longer count as memory of this process.
    static func releaseAfterStart() async {
        guard (try? await Task.sleep(for: self.afterStart)) != nil, let path = realpath("/proc/self/exe", nil) else {
            return
        }
        defer { free(path) }
        let program = " " + String(cString: path)
        for line in (OpenFile.text(of: "/proc/self/maps") ?? "").split(separator: "\n") where line.hasSuffix(program) {
            guard let pages = self.unwritten(line) else { continue }
            madvise(UnsafeMutableRawPointer(bitPattern: pages.lowerBound), pages.count, MADV_DONTNEED)
        }
    }

    /// The addresses of a part of the program that nobody ever writes: its code, and the tables at its beginning. Nil for all
    /// others, because written pages would lose their changes. Libraries are left alone: some have written pages at their
    /// beginning, and the system may be loading one at this moment.
    /// - Parameter line: `ADDRESS-ADDRESS PERMISSIONS OFFSET DEVICE INODE PATH`.
    private static func unwritten(_ line: Substring) -> Range<UInt>? {
        let words = line.split(separator: " ")
        guard words.count >= 6, words[1] == "r-xp" || words[1] == "r--p" && words[2] == "00000000" else { return nil }
        let ends = words[0].split(separator: "-").compactMap { UInt($0, radix: 16) }
        return ends.count == 2 && ends[0] < ends[1] ? ends[0]..<ends[1] : nil
    }
}
