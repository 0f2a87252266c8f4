// Moves values to the nodes' disks, and makes those disks misbehave. The usual checks apply:
// to the observer, a value that a disk has lost is an evicted item.
import DataPlane
import Primitives
import Routing
import Storage

extension WholeCluster {
    /// Gives a new process its machine's disk, which may lack the last writes.
    mutating func attachFlash(to memory: ClusterMemory, _ items: OpenedItems, of node: ClusterNode)
    {
        guard options.hasFlash else { return }
        let flash =
            node.flash
            ?? ClusterFlash(capacity: Int(disks.within(40...600)), regions: 3 + disks.below(5))
        // Items that are older than the disk's contents may have lost any of their values.
        if !flash.restart(with: items), items.source != nil {
            flash.keys = Array(keys.indices)
        }
        (node.flash, memory.flash) = (flash, flash)
        for shard in memory.shards { shard.shard.store.flashDevice = flash }
        if !isAtPeace, disks.chance(permille: 300) { damage(flash) }
    }

    private mutating func damage(_ flash: ClusterFlash) {
        for _ in 0..<flash.bytes.count / 20 { flash.bytes[disks.below(flash.bytes.count)] ^= 1 }
    }

    private func addDeadBytes(_ count: Int, _ flash: ClusterFlash) {
        _ = Array(flash.bytes.reversed().prefix(count)).withUnsafeBytes(flash.append)
    }

    /// Sometimes moves a key's value to flash, as eviction would.
    mutating func demote(_ key: Int, on machine: Int) {
        let word = keys[key]
        guard let flash = nodes[machine].flash, let process = nodes[machine].process,
            disks.chance(permille: 400),
            process.shards[key % Self.shardsPerNode].shard.store.demote(
                word.span.bytes, hash: hashes[key], at: clock(of: machine))
        else { return }
        world.coverage.add(.valuesDemoted)
        world.note("m\(machine) moves key-\(key) to flash")
        if !flash.keys.contains(key) { flash.keys.append(key) }
        // Dead bytes make the regions sparse, so that their values are moved.
        if disks.chance(permille: 300) {
            addDeadBytes(1 + disks.below(flash.log.regionBytes), flash)
        }
        noteFlashLosses(on: machine)
    }

    /// Moves many of a node's values to flash, and sometimes damages or stalls its disk.
    mutating func disturbFlash(on machine: Int) {
        guard let flash = nodes[machine].flash else { return }
        for key in keys.indices { demote(key, on: machine) }
        guard !isAtPeace else { return }
        if disks.chance(permille: 100) { damage(flash) }
        guard disks.chance(permille: 100), world.now >= flash.stall.upperBound else { return }
        world.coverage.add(.flashStalls)
        flash.stall = world.now..<world.now + disks.within(100_000_000...3_000_000_000)
    }

    /// Schedules the ends of the reads and moves that a loop has begun.
    mutating func scheduleFlashReads(of loop: ClusterLoop) {
        guard let flash = loop.host.memory.flash else { return }
        for read in flash.reads {
            var address = loop.address
            address.loop = read.loop % Self.loopsPerNode
            world.schedule(.flashRead(address, read), after: delay(of: flash))
        }
        for batch in flash.batches {
            var address = loop.address
            address.loop = batch[0].loop % Self.loopsPerNode
            world.schedule(.flashCopy(address, batch), after: delay(of: flash))
        }
        (flash.reads, flash.batches) = ([], [])
        flash.isStalled = flash.stall.dropFirst(500_000_000).contains(world.now)
        noteFlashLosses(on: loop.address.machine)
    }

    /// Returns the time that the disk takes for one read or write.
    mutating func delay(of flash: ClusterFlash) -> Int64 {
        let isSlow = !isAtPeace && disks.chance(permille: 100)
        return max(0, flash.stall.upperBound - world.now)
            + disks.within(20_000...(isSlow ? 400_000_000 : 2_000_000))
    }

    /// Delivers what the disk has at the end of a read.
    mutating func finish(_ read: FlashRead, at address: LoopAddress) throws(Finding) {
        guard let flash = nodes[address.machine].flash else { return }
        if !isAtPeace, process(address) != nil, disks.chance(permille: 15) {
            // The key is flushed, and the read ends at about the time when its shard learns that.
            world.coverage.add(.flushesDuringReads)
            world.schedule(.flashRead(address, read), after: disks.within(2_000_000...40_000_000))
            return try flush(String(decoding: read.key, as: UTF8.self), at: address.machine)
        }
        let offset = flash.log.offset(of: read.place)
        if !isAtPeace, disks.chance(permille: 30) {
            // The file is overwritten while the read is under way.
            for _ in 0..<4 { addDeadBytes(flash.bytes.count / 3, flash) }
            noteFlashLosses(on: address.machine)
        }
        let result = flash.finish(read, at: offset)
        world.coverage.add(read.ticket == nil ? .valuesLoaded : .valuesRead)
        if result.value == nil { world.coverage.add(.valuesLost) }
        put(.mail(.values([result])), address)
    }

    /// Gives a loop the outcomes of reads or moves, which must change no item and revive none.
    func take(_ mail: RouterMail, about reads: [FlashRead], _ loop: ClusterLoop) throws(Finding) {
        let now = clock(of: loop.address.machine)
        func item(_ key: [UInt8]) -> ShardItem? {
            let hash = KeyHash(of: key.span.bytes)
            return loop.shard(of: hash).item(key, hash, at: now)
        }
        let before = reads.map { item($0.key) }
        loop.router.handleMail(mail)
        for (read, old) in zip(reads, before) {
            guard let new = item(read.key),
                new.version != old?.version || new.value != old?.value
            else { continue }
            throw Finding(
                "a read from flash changes no item",
                "m\(loop.address.machine) has \(new), and had \(String(describing: old))")
        }
    }

    mutating func noteFlashLosses(on machine: Int) {
        guard let flash = nodes[machine].flash, let process = nodes[machine].process else { return }
        for key in flash.keys {
            let shard = process.shards[key % Self.shardsPerNode]
            let item = shard.item(keys[key], hashes[key], at: clock(of: machine))
            guard item?.isOnFlash != true, !shard.isLoading else { continue }
            flash.keys.removeAll { $0 == key }
            if item == nil { noteEviction(of: key, process) }
        }
    }
}
