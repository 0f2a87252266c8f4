// The simulated network, which loses, duplicates, delays, reorders and holds back packets.

import Primitives

/// The fate of one packet.
enum PacketFate: Equatable {
    case dropped
    case cut
    case delivered(after: Int64)
    case doubled(after: Int64, andAfter: Int64)
}

/// One direction between two machines.
struct Link {
    /// The number of active faults that block all packets.
    var cuts = 0
    /// The number of active faults that block only datagrams, like a firewall that allows streams.
    var datagramCuts = 0
    /// Packets lost per 1,000.
    var lossPermille = 0
    /// Packets of 1,000 that arrive twice.
    var duplicatePermille = 0
    /// Packets of 1,000 that take up to ``lateBy`` longer, so that later ones overtake them.
    var latePermille = 0
    /// The longest delay of a late packet, in nanoseconds.
    var lateBy: Int64 = 0
    /// The extra delay of every packet, in nanoseconds.
    var slowness: Int64 = 0
    /// Packets sent before this time all arrive just after it, like FoundationDB's "clogging".
    var cloggedUntil: Int64 = 0
}

/// Every link between `count` machines.
struct VirtualNetwork {
    /// The delay of a packet on a healthy local network: 100 to 600 us.
    static let usualDelay: ClosedRange<Int64> = 100_000...600_000

    let count: Int
    private var links: [Link]
    /// The number of active faults that break each machine's name resolution.
    private(set) var blindness: [Int]
    private var random: SeededGenerator

    init(count: Int, random: SeededGenerator) {
        self.count = count
        self.random = random
        links = Array(repeating: Link(), count: count * count)
        blindness = Array(repeating: 0, count: count)
    }

    /// The link from one machine to another.
    subscript(from sender: Int, to receiver: Int) -> Link {
        get { links[sender * count + receiver] }
        set { links[sender * count + receiver] = newValue }
    }

    /// Changes every link between two different machines.
    mutating func changeAll(_ change: (inout Link) -> Void) {
        for sender in 0..<count {
            for receiver in 0..<count where sender != receiver {
                change(&links[sender * count + receiver])
            }
        }
    }

    /// Adds or removes a fault in a machine's name resolution.
    mutating func blind(_ machine: Int, by change: Int) { blindness[machine] += change }

    /// Returns true if a machine can resolve an address, which for a name needs a working resolver.
    ///
    /// A datagram's source address is numeric, so answering it needs no resolver.
    func finds(_ address: String, from sender: Int) -> Bool {
        blindness[sender] == 0 || !address.hasPrefix("machine-")
    }

    /// Decides at random what happens to a packet sent now.
    mutating func fate(
        from sender: Int, to receiver: Int, at now: Int64, isDatagram: Bool = false
    ) -> PacketFate {
        let link = links[sender * count + receiver]
        if link.cuts > 0 || isDatagram && link.datagramCuts > 0 { return .cut }
        if random.chance(permille: link.lossPermille) { return .dropped }
        let first = delay(of: link, at: now)
        guard random.chance(permille: link.duplicatePermille) else {
            return .delivered(after: first)
        }
        return .doubled(after: first, andAfter: delay(of: link, at: now))
    }

    private mutating func delay(of link: Link, at now: Int64) -> Int64 {
        var delay = random.within(Self.usualDelay) + link.slowness
        if random.chance(permille: link.latePermille) { delay += random.within(0...link.lateBy) }
        if link.cloggedUntil > now {
            delay = max(delay, link.cloggedUntil - now + random.within(0...1_000_000))
        }
        return delay
    }
}
