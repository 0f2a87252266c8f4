// Compacts the nodes' disks while their items change, and checks that compaction drops no value.
import DataPlane
import Primitives
import Routing
import Storage

extension WholeCluster {
    /// Reads a batch's values and writes them to the head; the shard learns of that later.
    mutating func copy(_ batch: [FlashRead], at address: LoopAddress) throws(Finding) {
        guard let flash = nodes[address.machine].flash, process(address) != nil else { return }
        let moves = batch.map { read in
            guard let value = flash.finish(read, at: flash.log.offset(of: read.place)).value else {
                return FlashMove(read, .lost)
            }
            let fails = !isAtPeace && disks.chance(permille: 100)
            let position = fails ? nil : value.withUnsafeBytes { flash.add($0, isMoved: true) }
            return FlashMove(read, position.map { .written($0) } ?? .unwritten)
        }
        noteFlashLosses(on: address.machine)
        world.note("m\(address.machine) copies \(moves.map(\.outcome)) on flash")
        // Some writes are so slow that a crash or a hand-off comes first.
        let pause = !isAtPeace && disks.chance(permille: 50) ? disks.within(0...4_000_000_000) : 0
        world.schedule(.flashMoves(address, moves), after: pause + delay(of: flash))
        guard !isAtPeace, disks.chance(permille: 15) else { return }
        world.coverage.add(.flushesDuringMoves)
        try flush(String(decoding: batch[0].key, as: UTF8.self), at: address.machine)
    }

    /// Delivers the outcomes of a batch, unless its process has ended.
    mutating func deliver(_ moves: [FlashMove], to address: LoopAddress) {
        guard let process = process(address) else { return world.coverage.add(.movesCutShort) }
        for move in moves {
            guard case .written = move.outcome else { continue }
            let hash = KeyHash(of: move.read.key.span.bytes)
            let shard = process.loops[address.loop].shard(of: hash)
            let place = shard.place(move.read.key, hash, at: clock(of: address.machine))
            // A value that has returned to memory counts as changed.
            world.coverage.add(place == move.read.place ? .valuesMoved : .changesDuringMoves)
        }
        put(.mail(.moves(moves)), address)
    }

    /// Checks that no item of a loop's shard has its value in a region that counts as empty.
    func judgeRegions(_ loop: ClusterLoop, _ process: ClusterProcess) throws(Finding) {
        guard let log = process.memory.flash?.log, log.emptyRegions != 0 else { return }
        for key in stride(from: loop.number, to: keys.count, by: Self.shardsPerNode) {
            let place = process.shards[loop.number].place(keys[key], hashes[key], at: loop.clock)
            guard let regions = place.flatMap(log.regions),
                regions.contains(where: { log.emptyRegions >> $0 & 1 == 1 })
            else { continue }
            throw Finding(
                "an empty region has no live value",
                "m\(loop.address.machine) has key-\(key) in the regions \(regions)")
        }
    }
}

extension ClusterShard {
    /// Returns the place of a key's value, if that is only on flash.
    fileprivate func place(_ key: [UInt8], _ hash: KeyHash, at now: Instant) -> FlashPlace? {
        shard.store.find(key.span.bytes, hash: hash, at: now, notBefore: .lowest)?.flashValue?.place
    }
}
