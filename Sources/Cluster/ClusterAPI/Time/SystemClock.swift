import Glibc
import Units

/// The clocks of the process. No layer above reads clocks in any other way.
public enum SystemClock {
    /// A clock that the wall clock's jumps don't affect. It uses CLOCK_BOOTTIME, which continues while the machine is
    /// suspended; CLOCK_MONOTONIC stops then (clock_gettime(2)). So a leader notices that its machine was suspended,
    /// just as it notices that its process was stopped. If a host pauses a virtual machine, no clock in that machine
    /// shows it. The leader then learns it from the other servers' terms.
    public static func now() -> Instant { Self.read(CLOCK_BOOTTIME) }

    /// CLOCK_MONOTONIC, for the service manager, which expects times of this clock.
    public static func monotonic() -> Instant { Self.read(CLOCK_MONOTONIC) }

    private static func read(_ clock: clockid_t) -> Instant {
        var time = timespec()
        clock_gettime(clock, &time)
        return Instant(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }

    /// Nanoseconds since 1970.
    public static func wallTime() -> UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}
