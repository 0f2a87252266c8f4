/// The counts of a node's flash tier since its process began.
package struct FlashStatistics: Sendable {
    package var (writtenValues, writtenBytes): (UInt64, UInt64) = (0, 0)
    package var (readValues, readBytes): (UInt64, UInt64) = (0, 0)
    /// The values that compaction has written again, and their size.
    package var (movedValues, movedBytes): (UInt64, UInt64) = (0, 0)
    /// The values that compaction has found lost or damaged, and those that it could not write.
    package var (lostMoves, failedMoves): (UInt64, UInt64) = (0, 0)
    /// The values that were evicted, because the device had not kept up.
    package var skippedValues: UInt64 = 0
    /// The reads that ended too late for their reply, or were not begun because the device is slow.
    package var refusedReads: UInt64 = 0
    /// The reads that came too late for their value, which the log had overwritten.
    package var overwrittenValues: UInt64 = 0
    /// The reads that returned wrong bytes.
    package var damagedValues: UInt64 = 0
    /// The reads and writes that failed.
    package var errors: UInt64 = 0
    /// The reads that are waiting now.
    package var queuedReads = 0
    /// The size of the log, and the part of it that has been written.
    package var (limitBytes, usedBytes): (UInt64, UInt64) = (0, 0)

    /// The reads that ended without a value.
    package var lostValues: UInt64 { refusedReads + overwrittenValues + damagedValues }
}
