// The links of one event loop, indexed by link number.
public import Placement
public import Primitives

/// An event loop's links to current members, recently departed members and, if needed, itself.
///
/// An iteration visits only the ``active`` links, so that idle ones cost nothing. Code that gives a
/// link work must therefore ``activate(_:)`` it; `checkInvariants` verifies that.
public struct LinkTable: ~Copyable {
    /// The time by which a review of idle links is delayed, so that one review serves many.
    private static let reviewDelay = Interval.milliseconds(100)

    private(set) var places: [UnsafeMutablePointer<Link>?] = []
    /// Maps each member's index in the routing table to its link number, or to -1 for this node
    /// and for the members that it is not linked to.
    private(set) var numbers: [Int] = []
    /// The same for the second link to each member, which carries a guest's read lease.
    private(set) var leaseNumbers: [Int] = []
    /// True on a guest's event loop 0.
    var hasLeaseLinks = false
    /// The numbers of the links that may have work; a link may have been removed since.
    @usableFromInline private(set) var active: [Int] = []
    /// The time at which an idle link has to compare clocks.
    private(set) var nextReview = Instant.distantFuture
    /// The link to this node itself, for retried requests whose key this node now owns.
    var own: Int?
    /// The number of requests in flight at which a link is backlogged.
    var busyRequests = OpenLink.inFlightLimit
    /// The members suspected to have failed.
    private var suspects: [NodeID] = []

    deinit {
        for case let place? in places {
            place.deinitialize(count: 1)
            place.deallocate()
        }
    }

    /// Adds a link and returns its number, which may be reused from a removed link.
    mutating func add(to member: Member) -> Int {
        let link = UnsafeMutablePointer<Link>.allocate(capacity: 1)
        let number = places.firstIndex { $0 == nil } ?? places.count
        link.initialize(to: Link(member: member, number: number, busyRequests: busyRequests))
        if number == places.count { places.append(link) } else { places[number] = link }
        link.pointee.isActive = active.contains(number)
        activate(link)
        return number
    }

    mutating func remove(_ number: Int) {
        guard let link = self[number] else { return }
        link.deinitialize(count: 1)
        link.deallocate()
        places[number] = nil
    }

    @inline(__always)
    subscript(number: Int) -> UnsafeMutablePointer<Link>? {
        places.indices.contains(number) ? places[number] : nil
    }

    // MARK: Active links

    /// Makes the following iterations visit a link, until it is idle again.
    @inline(__always)
    mutating func activate(_ link: UnsafeMutablePointer<Link>) {
        guard !link.pointee.isActive else { return }
        link.pointee.isActive = true
        active.append(link.pointee.number)
    }

    @inline(never)
    mutating func activateAll() {
        for case let link? in places { activate(link) }
        nextReview = .distantFuture
    }

    /// Activates all links if their clocks are due, or an outage concerns every link.
    @inline(__always)
    mutating func review(_ faults: borrowing FaultState, at now: Instant) {
        if faults.hasLostLease || now >= nextReview { activateAll() }
    }

    /// Removes the idle links from ``active``.
    mutating func deactivateIdle(at now: Instant) {
        var kept = 0
        for position in active.indices {
            guard let link = self[active[position]] else { continue }
            if link.pointee.isIdle, let open = link.pointee.state.open {
                link.pointee.isActive = false
                let due = max(open.pointee.refreshDue, now)
                nextReview = min(nextReview, due + Self.reviewDelay)
            } else {
                if kept != position { active[kept] = active[position] }
                kept += 1
            }
        }
        while active.count > kept { active.removeLast() }
    }

    /// A description of a link that has work and would not be visited; nil if there is none.
    var brokenInvariant: String? {
        for case let link? in places {
            let number = link.pointee.number
            let isActive = link.pointee.isActive
            guard active.count(where: { $0 == number }) == (isActive ? 1 : 0) else {
                return "link \(number) is listed wrongly among the active links"
            }
            if !isActive && !link.pointee.isIdle {
                return "link \(number) has work, but is not active"
            }
        }
        return nil
    }

    // MARK: Members

    /// Adds links to the new members in `table`, and returns the links that are no longer needed.
    mutating func install(_ table: RoutingTable, effects: inout [RouterEffect]) -> [Int] {
        let former = numbers + leaseNumbers
        numbers = link(table, keeping: numbers, &effects)
        if hasLeaseLinks { leaseNumbers = link(table, keeping: leaseNumbers, &effects) }
        activateAll()
        return former.filter { $0 >= 0 && !numbers.contains($0) && !leaseNumbers.contains($0) }
    }

    /// Returns a link for each member that needs one, from among `former` if possible.
    private mutating func link(
        _ table: RoutingTable, keeping former: [Int], _ effects: inout [RouterEffect]
    ) -> [Int] {
        let isLinked = table.linkedMembers
        return table.topology.members.enumerated().map { place, member in
            // An owner that was removed still needs its links to invalidate near members' copies.
            guard isLinked[place] || table.ownIndex == nil else { return -1 }
            let known = former.first { number in
                self[number]?.pointee.member.id == member.id
                    && self[number]?.pointee.member.peer == member.peer
                    && (table.ownIndex != nil
                        || self[number]?.pointee.member.client == member.client)
            }
            if let known { return known }
            guard isLinked[place] else { return -1 }
            let link = add(to: member)
            self[link]?.pointee.isSuspect = suspects.contains(member.id)
            effects.append(.connect(link: link))
            return link
        }
    }

    /// Returns a guest's lease link to the member with this index.
    func leaseLink(at place: Int) -> UnsafeMutablePointer<Link>? {
        hasLeaseLinks ? self[leaseNumbers[place]] : nil
    }

    /// Returns the link to the member with this index, or nil if it has none.
    public func number(at place: Int) -> Int? {
        numbers.indices.contains(place) && numbers[place] >= 0 ? numbers[place] : nil
    }

    /// Returns the number of the link to a node, or nil if there is none.
    ///
    /// After a node changes its address, it briefly has two links. This returns the link to the
    /// address in the current routing table.
    public func number(of id: NodeID) -> Int? {
        numbers.first { self[$0]?.pointee.member.id == id }
            ?? places.firstIndex { $0?.pointee.member.id == id }
    }

    /// Returns the member at the other end of a link, and the link's output buffer.
    public func end(of number: Int) -> (member: Member, output: SendBuffer)? {
        self[number].map { ($0.pointee.member, $0.pointee.output) }
    }

    /// Sets whether a member is suspected to have failed, which makes requests to it fail
    /// immediately.
    ///
    /// A member that has just replied on its link is not treated as suspect, whatever other nodes
    /// report. If it does fail, its requests will detect that.
    ///
    /// - Parameters:
    ///   - id: The member.
    ///   - isSuspect: True if the member is suspected.
    ///   - isHeard: True if data has recently arrived on the member's link.
    public mutating func mark(_ id: NodeID, isSuspect: Bool, isHeard: Bool) {
        let link = numbers.lazy.compactMap { [places] in $0 >= 0 ? places[$0] : nil }
            .first { $0.pointee.member.id == id }
        let answers =
            isHeard && link?.pointee.state.open != nil && link?.pointee.health.isStalled == false
        let isSuspect = isSuspect && !answers
        suspects.removeAll { $0 == id }
        if isSuspect { suspects.append(id) }
        link?.pointee.isSuspect = isSuspect
    }

    // MARK: Load

    /// Shrinks the empty buffers that a burst of requests has grown.
    ///
    /// It activates the links, so that the event loop releases their input buffers too.
    mutating func releaseIdleBuffers() {
        activateAll()
        for case let link? in places {
            link.pointee.output.releaseIfIdle()
            link.pointee.state.open?.pointee.releaseIdleBuffers()
        }
    }

    /// Returns true if the link to a member is so backlogged that new client requests must wait.
    ///
    /// Clients wait because sending more would use too much memory, and failing their requests
    /// would cause false misses.
    public func isBusy(at place: Int) -> Bool {
        number(at: place).flatMap { self[$0] }?.pointee.isBusy ?? false
    }

    /// Returns true if a member is restarting in place, so that it has lent no copies.
    func isHeld(at place: Int) -> Bool {
        number(at: place).flatMap { self[$0] }?.pointee.hold != nil
    }

    /// Returns the number of requests in flight to a member, or `Int.max` if it cannot take
    /// requests.
    func inFlight(at place: Int) -> Int {
        guard let link = number(at: place).flatMap({ self[$0] }), link.pointee.takesRequests else {
            return .max
        }
        return link.pointee.state.open?.pointee.inFlight ?? .max
    }
}
