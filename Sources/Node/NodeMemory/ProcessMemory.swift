// Returns the memory that a node's process no longer uses to the system.
internal import CLinux
internal import Glibc
internal import Platform
internal import Synchronization

/// Keeps the process's resident memory close to the memory limit.
///
/// Two things would otherwise stay resident: the pages of code that ran only once, and the heap
/// that buffers needed during a burst. An embedded node leaves both to its host program.
package struct ProcessMemory {
    /// The free heap that malloc keeps between two trims, and the size from which it maps a block.
    ///
    /// The heap is the pool of buffers for large values, which are reused without page faults.
    private static let (keptHeapBytes, mappedBytes): (Int32, Int32) = (64 << 20, 32 << 20)
    /// The most code that one page fault maps.
    ///
    /// Linux maps 64 KiB or more around a fault, which doubles the resident code of a node.
    private static let codePieceBytes: UInt = 16 << 10
    /// Code is dropped in each of the first seconds, in which a node joins its cluster, and then
    /// once per interval.
    ///
    /// Mapping the code that is still in use again takes about a millisecond.
    private static let (startSeconds, intervalSeconds) = (10, 60)
    /// True once this process's heap is managed here.
    private static let isManaged = Atomic(false)

    /// True if an event loop has asked to keep the free heap since the last release.
    private static let isHeapWanted = Atomic(false)

    private var seconds = 0
    /// The number of releases for which the free heap is still kept.
    private var keptSeconds = 0

    /// Configures malloc and the mappings of the code; call this before starting threads.
    package init() {
        mallopt(M_MMAP_THRESHOLD, Self.mappedBytes)
        mallopt(M_TRIM_THRESHOLD, Self.keptHeapBytes)
        kiln_divide_code(Self.codePieceBytes)
        Self.isManaged.store(true, ordering: .relaxed)
    }

    /// Releases unused memory; call this when the node has started, and then once per second.
    package mutating func release() {
        // The loops' seconds are not in step with these, so a request lasts for two.
        let isWanted = Self.isHeapWanted.exchange(false, ordering: .relaxed)
        keptSeconds = isWanted ? 2 : max(0, keptSeconds - 1)
        if keptSeconds == 0 || seconds % Self.intervalSeconds == 0 { malloc_trim(0) }
        let isDue = seconds <= Self.startSeconds || seconds % Self.intervalSeconds == 0
        seconds += 1
        // Dropping code would also remove a debugger's breakpoints.
        if isDue && !Self.isDebugged { kiln_drop_code() }
    }

    /// Keeps the free heap for the next second, unless the interval ends.
    package static func keepHeap() { isHeapWanted.store(true, ordering: .relaxed) }

    /// Releases the free end of the calling thread's heap, which `malloc_trim` does not.
    package static func trimThreadHeap() {
        if isManaged.load(ordering: .relaxed) { kiln_trim_thread_heap(keptHeapBytes) }
    }

    /// True if a debugger is attached to the process.
    private static var isDebugged: Bool {
        let status = readSmallFile("/proc/self/status") ?? ""
        return status.utf8.split(separator: UInt8(ascii: "\n")).contains {
            $0.starts(with: "TracerPid:".utf8) && !$0.elementsEqual("TracerPid:\t0".utf8)
        }
    }
}
