// The hardware of one node: it outlives the processes that run on it.

import Primitives

/// A machine's clock, disk and current faults.
struct Machine {
    /// The duration of a normal sync in nanoseconds, ranging from a fast SSD to a slow one.
    static let syncTime: ClosedRange<Int64> = 100_000...4_000_000
    /// The maximum clock drift, 1%, which is the bound that leases assume.
    static let driftBoundPPM: Int64 = 10_000

    var clock: NodeClock
    var disk = VirtualDisk()
    /// True while a process runs.
    var isUp = true
    /// The boot ID, which increases when a process ends so that its events cannot reach the next
    /// one.
    var bootID: UInt64 = 1
    /// The end and start of the process's pause, in true time.
    var pausedUntil: Int64 = 0
    private(set) var pausedFrom: Int64 = 0
    /// The factor by which the disk is slower than usual.
    var diskFactor: Int64 = 1
    /// True if the next sync will fail.
    var failsNextSync = false

    init(clock: NodeClock) {
        self.clock = clock
    }

    /// Pauses the process.
    mutating func pause(from now: Int64, until end: Int64) {
        if pausedUntil <= now { pausedFrom = now }
        pausedUntil = end
    }

    /// Ends the process; with `losingPower` what was not synced may be gone.
    mutating func stop(losingPower: Bool, _ random: inout SeededGenerator) -> VirtualDisk.Loss {
        precondition(isUp, "a machine that is down cannot be stopped")
        isUp = false
        bootID += 1
        pausedUntil = 0
        failsNextSync = false
        guard losingPower else {
            disk.flush()
            return VirtualDisk.Loss()
        }
        return disk.losePower(&random)
    }

    /// Starts the next process, with a random clock offset and drift.
    mutating func start(at now: Int64, _ random: inout SeededGenerator) {
        precondition(!isUp, "a machine that is up cannot be started")
        isUp = true
        clock = Self.anyClock(at: now, &random)
    }

    /// Returns a clock with a random offset of up to ten seconds and a drift within the bound.
    static func anyClock(at now: Int64, _ random: inout SeededGenerator) -> NodeClock {
        NodeClock(
            offset: random.within(0...10_000_000_000),
            driftPPM: random.within(-driftBoundPPM...driftBoundPPM), at: now)
    }
}
