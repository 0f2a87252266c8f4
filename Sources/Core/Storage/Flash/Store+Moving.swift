// A store's part in the sweeps of the flash file; see FlashSpace.swift.
//
// The device copies values in batches. An item changes only after its value has been written, and
// only if it still has the old place. Its version and CAS value stay.
internal import Primitives

/// A store's progress in a sweep.
struct FlashSweepProgress {
    /// The number of values, and their size, at which a batch is full.
    static let batchLimit = (count: 1_024, bytes: 1 << 20)

    let sweep: FlashSweep
    let beganAt: Instant
    var cursor = ShardCursor(bucketsPerStep: 256)
    var tally = FlashTally()
    /// The values for the next batch.
    var batch: [FlashRead] = []
    var batchBytes = 0
    /// True while the device has a batch.
    var isMoving = false

    var isBatchFull: Bool {
        batch.count >= Self.batchLimit.count || batchBytes >= Self.batchLimit.bytes
    }
}

extension Store {
    /// Takes the next step of the device's sweep; false if there is none, or it waits for a batch.
    mutating func stepFlashSweep(at now: Instant) -> Bool {
        guard let device = flash.device else { return false }
        if flash.progress == nil { beginFlashSweep(of: device, at: now) }
        guard flash.progress?.isMoving == false, var progress = flash.progress.take() else {
            return false
        }
        scan(&progress, device.log, at: now)
        if !progress.batch.isEmpty, progress.isBatchFull || progress.cursor.isFinished {
            device.move(progress.batch)
            (progress.batch, progress.batchBytes, progress.isMoving) = ([], 0, true)
        }
        if progress.cursor.isFinished && !progress.isMoving {
            device.report(progress.tally)
            // Sweeps that only refresh the counts take at most a fiftieth of the time.
            let took: Interval = progress.sweep.sources == 0 ? now - progress.beganAt : .zero
            flash.recountAt = now + max(.seconds(1), took * 50)
        } else {
            flash.progress = progress
        }
        return true
    }

    /// Joins the device's sweep, unless there is none or the store has already reported on it.
    private mutating func beginFlashSweep(of device: any FlashDevice, at now: Instant) {
        if now >= flash.recountAt { device.recount() }
        guard let sweep = device.sweep, sweep.number != flash.lastSweep else { return }
        flash.progress = FlashSweepProgress(sweep: sweep, beganAt: now)
        flash.lastSweep = sweep.number
    }

    /// Counts or collects the values of the next items, and removes the references to lost ones.
    private mutating func scan(
        _ progress: inout FlashSweepProgress, _ log: FlashLog, at now: Instant
    ) {
        let (sweep, shard) = (progress.sweep, configuration.shard)
        var (cursor, lost) = (progress.cursor, [Item]())
        visit(&cursor, at: now) { item in
            // An item that has returned to memory counts too, as its eviction may use the place.
            guard let place = item.layout.place, place.position < sweep.end else { return true }
            guard let regions = log.regions(of: place) else {
                if item.isOnFlash { lost.append(item) }
                return true
            }
            if regions.contains(where: sweep.sources.has) {
                progress.batch.append(FlashRead(key: Array(item.layout.key), place, loop: shard))
                progress.batchBytes += place.count
            } else {
                progress.tally.add(place, in: regions)
            }
            return !progress.isBatchFull
        }
        progress.cursor = cursor
        for item in lost { lose(item) }
    }

    /// Gives the items of a batch their new places, and lets the sweep continue.
    public mutating func finish(_ moves: [FlashMove]) {
        guard let log = flash.device?.log else { return }
        for move in moves {
            let (old, mixed) = (move.read.place, mixed(KeyHash(of: move.read.key.span.bytes)))
            // Commands ignore an item whose value is lost, so it may have been deleted since.
            guard let item = move.read.key.withUnsafeBytes({ locate($0, mixed) }),
                item.layout.place == old, let regions = log.regions(of: old)
            else { continue }
            switch move.outcome {
            case .written(let position):
                let place = FlashPlace(position: position, count: old.count, checksum: old.checksum)
                item.layout.write(place, isResident: !item.isOnFlash)
            case .lost where item.isOnFlash: lose(item)
            case .lost, .unwritten: flash.progress?.tally.add(old, in: regions)
            }
        }
        flash.progress?.isMoving = false
    }
}
