// Nodes that keep copies in shared memory, as near nodes do, and the checks of those copies.
//
// The rules do not depend on a node's weight, so members share memory here as well as guests.
// That puts shared memory into more seeds.

import Coherence
import DataPlane
import NearRegion
import Primitives
import Routing

/// A copy in shared memory that programs could read now.
struct NearCopy {
    let copy: RegionCopy
    /// The value, or nil for a known miss.
    let item: StoredValue?
}

extension WholeCluster {
    /// A memory limit that leaves a shard one entry in its directory, and no accounts.
    private static let tinyDirectoryBytes = 48

    /// Gives a new process its directories, and in some seeds the regions of two accounts.
    func shareMemory(_ memory: ClusterMemory, of node: ClusterNode) {
        var seed = SeededGenerator(seed: options.seed, purpose: 42)
        let (isTiny, permille) = (seed.chance(permille: 250), seed.chance(permille: 500) ? 600 : 0)
        var random = SeededGenerator(seed: seed.next() &+ UInt64(node.index))
        for shard in memory.shards {
            shard.shard.rounds = InvalidationRounds(
                near: NearHolders(
                    byteLimit: isTiny ? Self.tinyDirectoryBytes : 1 << 12, secret: random.next()))
        }
        guard random.chance(permille: permille) || node.weight == 0 else { return }
        memory.fetches = NearFetches(window: 64, secret: random.next())
        memory.regions = (0...random.below(2)).map { number in
            NearMemory(
                bootID: node.machine.bootID, number: number,
                in: NearMemory.Pages(isCleared: false), &random)
        }
    }

    /// Occasionally evicts a copy from a region, as other copies would.
    mutating func evictNearCopy(_ loop: ClusterLoop) {
        guard !loop.host.memory.regions.isEmpty, delays.chance(permille: 50),
            let region = delays.pick(loop.host.memory.regions), let hash = delays.pick(hashes),
            region.part.reads(of: hash) != nil
        else { return }
        region.part.sweep(steps: 1) { $0.hash == hash }
    }

    /// Passes the note of a request to the router, before the request begins.
    mutating func takeNote(
        of frame: ClusterFrame, _ header: PeerFrame, _ loop: ClusterLoop
    ) throws(Finding) {
        guard !frame.note.isEmpty else { return }
        if backups.isUsed { try fetchUnservedKeys(before: frame, header, loop) }
        do {
            let note = try NearNote(protobuf: frame.note)
            world.coverage.add(.nearFetches, UInt64(note.fetches.count))
            if note.release != nil { world.coverage.add(.ownCopiesReleased) }
            if note.repeated != nil { world.coverage.add(.writesRepeated) }
            try frame.note.withUnsafeBytes {
                try loop.router.applyNote(header, $0, of: frame.node, with: frame.link.guest?.pass)
            }
        } catch { throw Finding("messages survive their encoding", "\(frame.note): \(error)") }
    }

    /// Lets an item expire while a node has it in shared memory.
    ///
    /// During the faults, clients rewrite a copied key long before it expires.
    mutating func expireNearCopy() throws(Finding) {
        let near = nodes.filter { $0.process?.memory.regions.isEmpty == false }
        guard !near.isEmpty, let (key, owner) = drawOwnedKey(),
            let holder = near.first(where: { $0.index != owner }),
            try carryOut(.set, key, at: owner, seconds: 2).reply == .done,
            try isCopied(key, to: holder.index)
        else { return }
        world.coverage.add(.nearCopiesExpired)
        world.note("drill: key-\(key) expires while \(holder.name) has a copy")
        try run(until: world.now + 2_000_000_000 + 2 * ItemEnd.slack)
        try judgeNearCopies(on: holder)
    }

    // MARK: Observing

    /// Returns the copies of a key that programs on a machine could read right now.
    func nearCopies(of key: Int, on holder: ClusterNode) -> [NearCopy] {
        guard let memory = holder.process?.memory, !memory.regions.isEmpty else { return [] }
        let now = clock(of: holder.index)
        return memory.regions.compactMap { region in
            region.copy(of: keys[key]).flatMap { near in
                let lease = memory.leases.entries[near.copy.cell].lease
                let time = UInt64(clamping: now.nanoseconds + region.clockDistance)
                return lease.covers(near.copy.session, at: now) && time < near.copy.expiry
                    ? near : nil
            }
        }
    }

    /// Checks that an owner changes a key only when no program can read a copy of it.
    func judgeNearCopies(ofChanged key: Int, on index: Int) throws(Finding) {
        for holder in nodes.withGuests {
            guard let near = nearCopies(of: key, on: holder).first else { continue }
            throw Finding(
                "a key changes when all its copies have ended",
                "\(nodes[index].name) changes key-\(key), programs on \(holder.name) may read"
                    + " \(String(describing: near.item)) of session \(near.copy.session)")
        }
    }

    /// Checks that every value in a machine's shared memory is the latest, unflushed and unexpired.
    func judgeNearCopies(on holder: ClusterNode) throws(Finding) {
        for key in keys.indices {
            for case let item? in nearCopies(of: key, on: holder).map(\.item) {
                guard ledger.isCurrent(key, item), !ledger.isOutdated(key, item) else {
                    throw Finding(
                        "shared memory holds no old value",
                        "programs on \(holder.name) read \(item) as key-\(key), stored was "
                            + String(describing: ledger.latest(key)))
                }
                guard let end = ends[item.value], end.hasPassed(at: world.now, leaps: leaps)
                else { continue }
                throw Finding(
                    "nothing outlives its time", "programs on \(holder.name) still read \(item)")
            }
        }
    }

    /// Checks that programs can read no copy that a process gave out of a key that it has lost.
    func judgeNearCopies(ofLost key: Int, by index: Int, _ process: ClusterProcess) throws(Finding)
    {
        for holder in nodes.withGuests {
            for near in nearCopies(of: key, on: holder)
            where holder.process?.leases.entries[near.copy.cell].owner == nodes[index].id
                && near.copy.session >= ReadSessions.firstNumber(forBootID: process.bootID)
            {
                throw Finding(
                    "no copy of a lost key is served once its former owner has the table",
                    "programs on \(holder.name) still read key-\(key) of \(nodes[index].name)")
            }
        }
    }
}

extension NearMemory {
    /// Returns the region's copy of a key, valid or not, without counting a read.
    func copy(of key: [UInt8]) -> NearCopy? {
        var found: NearCopy?
        part.use(key.span.bytes, KeyHash(of: key.span.bytes)) { copy, value in
            let text = String(decoding: value, as: UTF8.self)
            found = NearCopy(
                copy: copy, item: copy.isMiss ? nil : StoredValue(value: text, version: copy.cas))
            return false
        }
        return found
    }
}
