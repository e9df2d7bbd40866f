import Allocator
import NIOCore
import NIOPosix
import Registry
import Threads

/// jemalloc returns free pages to the system by itself. But one block in a thread's cache keeps its page, and a cache shrinks
/// only while its thread allocates or frees. So a thread that is idle after a peak would keep megabytes.
enum HeapPages {
    /// Flushes the caches of event loops and thread pools after the heap has changed by 1 MiB. Runs until it is cancelled.
    static func releaseAfterPeaks(isServer: Bool) async {
        ThreadCache.install { allocator_flush_thread_cache() }
        var settled: Int = 0
        var roundsLeft: Int = 0
        var peak: Int = 0
        while (try? await Task.sleep(nanoseconds: 30_000_000_000)) != nil {
            let allocated: Int = allocator_allocated_bytes()
            peak = max(peak, allocated)
            // The pooled strings of a peak are small, but they are spread over its pages.
            if isServer, allocated < peak / 3 * 2 {
                TextPool.removeAll()
                peak = allocated
            }
            // A pool chooses the thread, so one round may miss some.
            if abs(allocated - settled) >= 1 << 20 { roundsLeft = 3 }
            if roundsLeft == 0 { continue }
            roundsLeft -= 1
            await self.flush(MultiThreadedEventLoopGroup.singleton)
            await self.flush(isServer ? ClusterLoops.ofServer : ClusterLoops.ofAgent)
            if isServer { await self.flush(ClusterLoops.ofRaft) }
            for _ in 0..<NIOThreadPool.singleton.numberOfThreads {
                try? await NIOThreadPool.singleton.runIfActive { allocator_flush_thread_cache() }
                // This is one of Swift's own threads.
                allocator_flush_thread_cache()
            }
            settled = allocator_allocated_bytes()
        }
    }

    private static func flush(_ group: any EventLoopGroup) async {
        for loop in Array(group.makeIterator()) {
            try? await loop.submit { allocator_flush_thread_cache() }.get()
            allocator_flush_thread_cache()
        }
    }
}
