// The links of one loop, by their numbers.
public import Placement
public import Primitives

/// Links to all members, to those that have just left, and to this node itself if it ever asks
/// itself.
public struct LinkTable: ~Copyable {
    private(set) var places: [UnsafeMutablePointer<Link>?] = []
    /// The numbers of links by their members' places in the table; -1 for this node itself.
    private var numbers: [Int] = []
    /// The link to this node itself, for requests that came here in a roundabout way.
    var own: Int?
    /// Members that others doubt.
    private var suspects: [NodeID] = []

    deinit {
        for case let place? in places {
            place.deinitialize(count: 1)
            place.deallocate()
        }
    }

    /// Adds a link; returns its number, which may be that of a former one.
    mutating func add(to member: Member) -> Int {
        let link = UnsafeMutablePointer<Link>.allocate(capacity: 1)
        link.initialize(to: Link(member: member))
        guard let free = places.firstIndex(where: { $0 == nil }) else {
            places.append(link)
            return places.count - 1
        }
        places[free] = link
        return free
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

    // MARK: Members

    /// Has a link to each member of a table; returns the numbers of those that the table before had
    /// and this one has not.
    mutating func install(_ table: RoutingTable, effects: inout [RouterEffect]) -> [Int] {
        let former = numbers
        numbers = table.topology.members.enumerated().map { place, member in
            guard place != table.ownIndex else { return -1 }
            let known = former.first { number in
                self[number]?.pointee.member.id == member.id
                    && self[number]?.pointee.member.peer == member.peer
            }
            if let known { return known }
            let link = add(to: member)
            self[link]?.pointee.isSuspect = suspects.contains(member.id)
            effects.append(.connect(link: link))
            return link
        }
        return former.filter { $0 >= 0 && !numbers.contains($0) }
    }

    /// Returns the link to a member by its place in the table; nil for this node itself.
    public func number(at place: Int) -> Int? {
        numbers.indices.contains(place) && numbers[place] >= 0 ? numbers[place] : nil
    }

    /// Returns the link to a node, which may be this one; nil if there is none.
    ///
    /// One that has another address now has two for a while: the table's counts.
    public func number(of id: NodeID) -> Int? {
        numbers.first { self[$0]?.pointee.member.id == id }
            ?? places.firstIndex { $0?.pointee.member.id == id }
    }

    /// Returns the node that a link leads to, and the buffer that is to be sent there.
    public func end(of number: Int) -> (member: Member, output: SendBuffer)? {
        self[number].map { ($0.pointee.member, $0.pointee.output) }
    }

    /// Notes that a member is doubted, or no longer: what it would be asked fails at once.
    ///
    /// One that has just answered over its link is there, whatever others say; if it ends now,
    /// requests find out.
    ///
    /// - Parameters:
    ///   - id: The member.
    ///   - isSuspect: True if it is doubted.
    ///   - isHeard: True if its link has brought something a moment ago.
    public mutating func mark(_ id: NodeID, isSuspect: Bool, isHeard: Bool) {
        let link = numbers.lazy.compactMap { [places] in $0 >= 0 ? places[$0] : nil }
            .first { $0.pointee.member.id == id }
        let answers = isHeard && link?.pointee.state.open?.pointee.isStalled == false
        let isSuspect = isSuspect && !answers
        suspects.removeAll { $0 == id }
        if isSuspect { suspects.append(id) }
        link?.pointee.isSuspect = isSuspect
    }

    // MARK: Load

    /// Returns true if a member has so much to answer that clients' further requests have to wait.
    ///
    /// To send them all the same would cost memory, and to refuse them a miss that is none.
    public func isBusy(at place: Int) -> Bool {
        number(at: place).flatMap { self[$0] }?.pointee.isBusy ?? false
    }

    /// Returns the number of requests under way to a member; more than any if it can't be asked.
    func underWay(at place: Int) -> Int {
        guard let link = number(at: place).flatMap({ self[$0] }), link.pointee.takesRequests else {
            return .max
        }
        return link.pointee.state.open?.pointee.underWay ?? .max
    }
}
