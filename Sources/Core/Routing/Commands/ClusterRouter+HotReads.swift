// Answers reads of hot keys from the loop's own copies, without a lock. Event loops and the
// simulator call these functions before `execute` or `dispatch`, which serve what is not answered.
internal import Coherence
public import DataPlane
internal import MemcacheProtocol
internal import NearRegion
public import Primitives

extension ClusterRouter {
    /// Sets the keys that this loop keeps its own copies of, the most read first.
    public mutating func listHotKeys(_ hashes: [KeyHash]) { loopCopies.list(hashes) }

    /// The number of reads under a lock after which the loop copies a hot key; tests lower it.
    public var readsBeforeCopying: Int {
        get { loopCopies.patience }
        set { loopCopies.patience = newValue }
    }

    /// Returns true for every listed key, and for few others.
    @inlinable @inline(__always)
    public func mayBeHot(_ hash: KeyHash) -> Bool {
        loopCopies.slots[LoopCopies.home(of: hash)] != 0
    }

    /// Answers a read of a key that this node serves, or returns nil and appends nothing.
    public mutating func readHot(
        _ command: KeyedCommand, notBefore: Version, of connection: RoutedConnection,
        reply: inout ReplyBuffer
    ) -> CommandResult? {
        if !precautions.isDisjoint(with: [.deferredCommands, .repeatedRead]),
            served?.caller.isRepeat == true || isBehindDeferred(command.hash, connection)
        {
            return nil
        }
        let moment = Moment(
            now, notBefore: notBefore, writtenSince: ordinaryBound(of: connection, command.key))
        return readHot(command, from: .own, at: moment, &reply)
    }

    /// Answers a read of another node's key, or returns nil and appends nothing.
    ///
    /// `region` is the number of the shared memory of the client's account, on a near node.
    public mutating func readHot(
        _ command: KeyedCommand, _ route: KeyRoute, of connection: RoutedConnection, region: Int?,
        reply: inout ReplyBuffer
    ) -> CommandResult? {
        let source: LoopCopies.Source
        switch (route, region) {
        case (.copy, _): source = .held
        case (.member(let member, _), let region?) where forwarder.links.number(at: member) != nil:
            source = .region(region)
        default: return nil
        }
        guard mayReadCopy(command.hash, of: connection.queue),
            let result = readHot(command, from: source, at: Moment(now, notBefore: .lowest), &reply)
        else { return nil }
        routed.removeAll()
        if source != .held { copies.countNearHit() }
        return result
    }

    @inline(__always)
    private mutating func readHot(
        _ command: KeyedCommand, from source: LoopCopies.Source, at moment: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult? {
        guard command.isAnsweredByCopy, let index = loopCopies.index(of: command.hash) else {
            return nil
        }
        guard let copy = loopCopies.copy(at: index),
            copy.serves(command.key, from: source, under: leases, at: moment)
        else {
            if loopCopies.noteMiss(at: index) {
                loopCopies.keep(
                    snapshot(for: command, source, moment.notBefore), from: source, at: index)
            }
            return nil
        }
        let value = CopiedValue(copy.view.value, keptBy: copy.keeper)
        command.answer(with: copy.about, value, into: &reply)
        return CommandResult(.hit, valueCount: value.bytes.count)
    }

    /// Takes the lock of a read's source, and returns the snapshot of its item there.
    @inline(never)
    private mutating func snapshot(
        for read: KeyedCommand, _ source: LoopCopies.Source, _ notBefore: Version
    ) -> ItemSnapshot? {
        let key = read.key
        let hash = read.hash
        let now = now
        let budget = loopCopies.budget
        switch source {
        case .own:
            return host.use(hash) {
                $0.snapshot(key.bytes, hash, at: Moment(now, notBefore: notBefore), budget)
            }
        case .held:
            guard let leases else { return nil }
            return host.use(hash) {
                $0.snapshotOfCopy(key.bytes, hash, under: leases, at: now, budget)
            }
        case .region(let number):
            var item: ItemSnapshot?
            host.near?.forEachRegion {
                if $0.number == number { item = $0.snapshot(key, hash, budget) }
            }
            return item
        }
    }
}
