// What a simulated machine keeps of its items between two processes.

import Primitives
import Storage

/// A node's `--memory-file` and `--save-to` settings, their files, and the clocks that date them.
struct ItemKeeper {
    var usesMemoryFile = false
    var saves = false
    /// True if the next process runs without both settings, which leaves the files to go stale.
    var skipsFiles = false
    /// True if the next process takes as long as possible to load its items.
    var loadsSlowly = false
    /// The share of the segments that the next save leaves out, if a drill has chosen it.
    var unsavedPermille: Int?
    /// The segment size of the next process; changing it stands for another `-m` or `-t`.
    var segmentBytes = ClusterPages.leastSegmentBytes
    var memoryFile: ClusterPages?
    var saved: SavedCopy?

    private var machineBootID: UInt64 = 1
    /// The time since the machine booted; valid while no process runs.
    private var uptime = NodeClock(offset: 0, driftPPM: 0, at: 0)

    /// Returns the machine's clocks while no process runs; the date is the true time.
    func clocks(at now: Int64) -> MachineClocks {
        MachineClocks(
            machineBootID: machineBootID, sinceBoot: uptime.local(at: now).nanoseconds, date: now)
    }

    /// Records the end of a process, whose node clock was `clock`.
    mutating func close(_ items: OpenedItems, _ clock: NodeClock, at now: Int64, isRebooting: Bool)
    {
        let sinceBoot = clock.local(at: now).nanoseconds + items.origin
        uptime = NodeClock(offset: sinceBoot, driftPPM: clock.driftPPM, at: now)
        items.header?.recordTime(clocks(at: now))
        guard isRebooting else { return }
        machineBootID += 1
        uptime = NodeClock(offset: 0, driftPPM: clock.driftPPM, at: now)
    }
}

/// The memory of a process, and what it found there.
struct OpenedItems {
    /// The place that inherited items came from.
    enum Source {
        case memoryFile, savedItems
    }

    let pool: ClusterPool
    /// The machine's uptime at which the node's clock was 0.
    let origin: Int64
    /// The origin of the items; nil after a cold start.
    var source: Source?
    var remains: [InheritedSegments] = []
    var heirOf: UInt64 = 0
    /// For the observer: the latest value of each key when the process started with items.
    var values: [String?] = []

    /// The memory's header; nil if the items end with the process.
    var header: LastingHeader? { pool.pages.head == 0 ? nil : pool.pages.header }

    /// Records for the next process which cluster and boot ID the items belong to.
    func recordOwner(_ cluster: UInt64, bootID: UInt64) { header?.admit(bootID, to: cluster) }

    /// The last prefix flush that all shards have recorded; read it before they are opened.
    var knownFlush: UInt64 { source == nil ? 0 : pool.pages.shape.knownFlush(in: pool.pages.head) }
}
