// Most faults, drills and checks concern only members, whereas links and clients reach any machine.

/// The members of a run, followed by its guests, which have an index but are not iterated.
struct ClusterMachines: RandomAccessCollection {
    private(set) var withGuests: [ClusterNode] = []
    let startIndex = 0
    private(set) var endIndex = 0

    var guests: ArraySlice<ClusterNode> { withGuests[endIndex...] }

    subscript(index: Int) -> ClusterNode { withGuests[index] }

    /// Adds a machine; all members come first.
    mutating func append(_ node: ClusterNode) {
        withGuests.append(node)
        if node.guest == nil { endIndex += 1 }
    }
}
