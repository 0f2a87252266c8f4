// Chooses and admits the route of a command whose key this node does not serve now.
//
// An event loop routes a batch of commands before it dispatches any. A command that is not admitted
// stays unread in its connection, so it uses no memory and its timeout has not started.

public import MemcacheProtocol
internal import DataPlane
internal import Placement
public import Primitives

/// The router's notes about the commands that were routed and not yet dispatched.
@usableFromInline
struct RoutedCommands {
    /// One bit for each of the first 64 members, set once its link is found not to be backlogged.
    @usableFromInline var calmMembers: UInt64 = 0
    /// The reads that a copy is expected to answer, each of which may yet be forwarded.
    @usableFromInline var copyReads = 0

    @inlinable
    mutating func removeAll() {
        calmMembers = 0
        copyReads = 0
    }

    func isCalm(_ member: Int) -> Bool { member < 64 && calmMembers & 1 &<< UInt64(member) != 0 }
}

extension ClusterRouter {
    /// Decides how to serve a command whose key this node does not serve now.
    ///
    /// - Parameters:
    ///   - command: The command.
    ///   - key: The command's key.
    ///   - hash: The key's hash.
    ///   - place: Where the key is served, according to the gate.
    ///   - isAlone: True if the client has sent no other commands. Pipelined commands always go to
    ///     the owner, which keeps them in order.
    ///   - connection: The connection that sent the command.
    ///   - region: The number of the shared memory of the client's account, on a near node.
    /// - Returns: The route to dispatch the command with, or nil if the connection is paused. The
    ///   caller must then leave the command in the connection's input.
    public mutating func route(
        _ command: UnsafePointer<Command>, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        _ place: KeyPlace, isAlone: Bool, of connection: inout RoutedConnection,
        region: @autoclosure () -> Int? = nil
    ) -> KeyRoute? {
        let wait = connection.hasFetchWait ? takeFetchWait(of: &connection) : nil
        switch place {
        case .paused: return nil
        case .withheld where waitsForFirstTable(&connection): return nil
        case .withheld where gate == nil && !connection.isPeer && isExpectedAsBackedUp(key):
            guard !ForwardFailure(command.pointee).isOfChange else { break }
            if waitsForCurrentTable(isRead: true, &connection) { return nil }
        case .unsettled where !connection.isPeer && isExpectedAsBackedUp(key):
            let isRead = !ForwardFailure(command.pointee).isOfChange
            if waitsForCurrentTable(isRead: isRead, &connection) { return nil }
            if isRead { return .refused(.withheld) }
        default: break
        }
        if outages.returnWait.isActive, waitsForReturn(key, hash, &connection) { return nil }
        let route = chooseRoute(
            command, key.bytes, hash, place, isAlone: isAlone, of: connection.queue)
        if case .other(let owner) = place, command.pointee.isAnsweredByCopy,
            case let number = queue(of: &connection),
            wait != nil
                || responder.shared.crowds.count(
                    hash, of: number, isAlone: isAlone, at: now.instant)
        {
            switch share(
                command, key, hash, route, isAlone: isAlone, after: wait, region: region(),
                of: &connection)
            {
            case .paused: return nil
            case .answered: return .shared(owner)
            case .none: break
            }
        }
        switch route {
        case .refused, .shared: return route
        case .member(let member, _):
            return admit(to: member, isRead: command.pointee.verb.mayReturnValue, &connection)
                ? route : nil
        case .copy(let held):
            guard !connection.isPeer else { return route }
            // Looking for the copy takes a lock, so do that only if a miss could not be forwarded.
            let owner = Int(held.owner)
            let heldBytes = responder.replies.connections.heldBytes
            let mayMiss =
                isCalm(owner) && responder.readWindow.isFree(beside: routed.copyReads, heldBytes)
            routed.copyReads &+= 1
            return mayMiss || hasCopy(key, hash, of: connection.queue)
                || admit(to: owner, isRead: true, &connection) ? route : nil
        }
    }

    /// Ends the wait of commands for the first table, because none can come soon.
    public mutating func stopAwaitingFirstTable() { forwarder.faults.endStart() }

    /// Pauses a client briefly and returns true if this node has just started and has no table.
    ///
    /// The table says where the key is, and whether it is backed up.
    @inline(never)
    private mutating func waitsForFirstTable(_ connection: inout RoutedConnection) -> Bool {
        guard gate == nil, !connection.isPeer, forwarder.faults.isStarting(at: now.instant) else {
            return false
        }
        let number = queue(of: &connection)
        responder.pause(number, for: .arcs, on: 0)
        return true
    }

    /// Pauses a client briefly and returns true if this node is about to get its key back.
    @inline(never)
    private mutating func waitsForReturn(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ connection: inout RoutedConnection
    ) -> Bool {
        guard let gate, !connection.isPeer, !isBackedUp(key),
            outages.returnWait.holds(
                key.bytes, hash, ServeGate.verdict(gate, key.bytes, hash),
                isRenewing: gate.pointee.isRenewing, at: now.instant)
        else { return false }
        let number = queue(of: &connection)
        responder.pause(number, for: .arcs, on: 0)
        return true
    }

    /// Returns a command's route, without admitting it.
    @inline(__always)
    mutating func chooseRoute(
        _ command: UnsafePointer<Command>, _ key: RawSpan, _ hash: KeyHash, _ place: KeyPlace,
        isAlone: Bool, of connection: ConnectionNumber?
    ) -> KeyRoute {
        guard let gate else { return routeWithoutTable(command, place, of: connection) }
        if place.isElsewhere, command.pointee.isAnsweredByCopy,
            let held = copies.heldKey(key, hash, place, gate),
            routed.isCalm(Int(held.owner)) || !forwarder.links.isHeld(at: Int(held.owner))
        {
            return .copy(held)
        }
        if case .other(let owner) = place {
            // A holder's copy may be one that this address hides, which only the owner checks.
            guard isAlone, !copies.roles.isEmpty, ownBound == 0, command.pointee.isCopyRead,
                connection.map({ responder.replies.mayAskHolder(hash, of: $0) }) != false
            else { return .member(owner, isToHolder: false) }
            let reader = copies.reader(of: key, hash, ownedBy: owner, gate, forwarder)
            return .member(reader, isToHolder: reader != owner)
        }
        return key.withUnsafeBytes { ownRoute(command, $0, place, gate, of: connection) }
    }

    /// Returns the route of a command whose key this node may not serve now, and no other either.
    @inline(never)
    private mutating func ownRoute(
        _ command: UnsafePointer<Command>, _ key: UnsafeRawBufferPointer, _ place: KeyPlace,
        _ gate: UnsafeMutablePointer<ServeGate>,
        of connection: ConnectionNumber?
    ) -> KeyRoute {
        guard !responder.replies.isPeer(connection) else { return .refused(place.refusal) }
        // A node that is not a member, but owes a delete, stands for itself after the last member.
        let own = gate.pointee.table.ownIndex ?? gate.pointee.table.topology.members.count
        let isChange = ForwardFailure(command.pointee).isOfChange
        if isBackedUp(key), isChange || !(barrier.isInFlight && barrier.covers(key)) {
            return .member(own, isToHolder: false)
        }
        // A write waits until this node may serve its key, whereas a read misses at once.
        guard isChange else { return .refused(place.refusal) }
        let waits =
            place == .unsettled || place == .withheld && RequestKind(command.pointee) != .read
        return waits ? .member(own, isToHolder: false) : .refused(place.refusal)
    }

    /// Returns the route of a command on a node that has no table, where a write may owe a delete.
    @inline(never)
    private func routeWithoutTable(
        _ command: UnsafePointer<Command>, _ place: KeyPlace, of connection: ConnectionNumber?
    ) -> KeyRoute {
        let isRetrieval = command.pointee.verb == .gat || command.pointee.verb == .gats
        guard !responder.replies.isPeer(connection), !isRetrieval,
            RequestKind(command.pointee) != .read
        else { return .refused(place.refusal) }
        return .member(0, isToHolder: false)
    }

    /// Pauses a connection and returns false if its link is backlogged or the read window is full.
    @_transparent
    private mutating func admit(to member: Int, isRead: Bool, _ connection: inout RoutedConnection)
        -> Bool
    {
        guard isCalm(member) else {
            let number = queue(of: &connection)
            forwarder.block(number, on: member, &responder)
            return false
        }
        return !isRead || admitsRead(of: queue(of: &connection))
    }

    /// Returns true unless the link to a member is so backlogged that new requests must wait.
    @inline(__always)
    private mutating func isCalm(_ member: Int) -> Bool {
        if routed.isCalm(member) { return true }
        if forwarder.links.isBusy(at: member) { return false }
        if member < 64 { routed.calmMembers |= 1 &<< UInt64(member) }
        return true
    }

    @inline(never)
    func hasCopy(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, of connection: ConnectionNumber?
    ) -> Bool {
        guard let leases, mayReadCopy(hash, of: connection) else { return false }
        return host.use(hash) { $0.hasCopy(key.bytes, hash, under: leases, at: now.instant) }
    }

    /// Returns true if a read from a copy would not overtake an earlier command of its connection.
    @inlinable @inline(__always)
    func mayReadCopy(_ hash: KeyHash, of connection: ConnectionNumber?) -> Bool {
        connection.map { !responder.replies.mustFollow(hash, of: $0) } ?? true
    }
}
