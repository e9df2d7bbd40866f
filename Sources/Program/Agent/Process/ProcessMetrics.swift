import Allocator
import Files
import Glibc
import LocalAgent

/// Metrics about this process: those of the standard Prometheus client libraries, which dashboards and alerts use, and
/// those of Consul.
public enum ProcessMetrics {
    private static let gauges = SystemGauges { ProcessMetrics.all }

    public static func collect() async -> [Metric] {
        let seconds: Double = self.processorSeconds
        return [
            Metric(kind: .counter, name: "process.cpu_seconds", value: seconds),
            Metric(kind: .counter, name: "serai.process.cpu_seconds", value: seconds),
        ] + (await self.gauges.current())
    }

    private static var all: [Metric] {
        let page = Double(sysconf(Int32(_SC_PAGESIZE)))
        // In pages: total size, resident size, and the part of the resident size that is shared or belongs to files.
        let memory = (OpenFile.text(of: "/proc/self/statm") ?? "").split(separator: " ").prefix(3)
            .map { (Double($0) ?? 0) * page }
        var metrics = [
            Metric(kind: .gauge, name: "process.max_fds", value: self.limit(RLIMIT_NOFILE)),
            Metric(kind: .gauge, name: "process.virtual_memory_max_bytes", value: self.limit(RLIMIT_AS)),
        ]
        func gauge(_ name: String, _ value: Double?) {
            if let value { metrics.append(Metric(kind: .gauge, name: name, value: value)) }
        }
        gauge("process.open_fds", self.openFiles)
        if memory.count == 3 {
            gauge("process.virtual_memory_bytes", memory[0])
            gauge("process.resident_memory_bytes", memory[1])
            gauge("consul.runtime.sys_bytes", memory[1])
            gauge("consul.runtime.alloc_bytes", memory[1] - memory[2])
        }
        gauge("serai.process.heap_bytes", Double(allocator_allocated_bytes()))
        gauge("process.start_time_seconds", self.startTime)
        return metrics
    }

    private static var processorSeconds: Double {
        var usage = rusage()
        // Glibc's own constant has another type than the parameter, so it is converted.
        getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
        let seconds = usage.ru_utime.tv_sec + usage.ru_stime.tv_sec
        return Double(seconds) + Double(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1_000_000
    }

    private static func limit(_ resource: __rlimit_resource) -> Double {
        var limit = rlimit()
        return getrlimit(__rlimit_resource_t(resource.rawValue), &limit) == 0 ? Double(limit.rlim_cur) : 0
    }

    private static var openFiles: Double? {
        // A server may have 20,000, so their names are not read.
        guard let folder = opendir("/proc/self/fd") else { return nil }
        defer { closedir(folder) }
        // The directory's own descriptor, `.` and `..` don't count.
        var count = -3
        while readdir(folder) != nil { count += 1 }
        return Double(count)
    }

    /// The start time in seconds since 1970. The kernel reports ticks since boot (see `proc(5)`: `starttime` is the
    /// 22nd field). The second field may contain spaces and ends with the last bracket.
    private static var startTime: Double? {
        guard let own = OpenFile.text(of: "/proc/self/stat"), let bracket = own.lastIndex(of: ")"),
            let machine = OpenFile.text(of: "/proc/stat")?.split(separator: "\n").first(where: {
                $0.hasPrefix("btime ")
            }),
            let boot = Double(machine.dropFirst(6))
        else { return nil }
        let fields = own[bracket...].split(separator: " ")
        guard fields.count > 20, let ticks = Double(fields[20]) else { return nil }
        return boot + ticks / Double(sysconf(Int32(_SC_CLK_TCK)))
    }
}
