// A random walk over one owner, two holders with their own clocks, and a network that loses and
// reorders messages. After each step, no node may serve a stale value.
import Primitives

@testable import Coherence

/// A bug planted in a walk to prove that the walk can detect it.
enum PlantedBug: CaseIterable, Sendable {
    /// The queue is run before the holders have acknowledged.
    case roundEndsBeforeAcks
    /// The round ends when just one of its holders has acknowledged.
    case oneAckEndsTheRound
    /// A holder serves copies of its session after its lease has ended.
    case leaseEndIsIgnored
    /// A holder serves copies of any session.
    case sessionIsIgnored
    /// A holder counts its lease from the response instead of its request.
    case leaseCountsFromTheAnswer
    /// A holder keeps a copy that the owner sent during a round.
    case keptDuringARound
    /// A holder keeps a copy that the owner sent while it was receiving a new value.
    case keptDuringAnUpload
    /// An invalidation does not cancel the fetches in flight.
    case orderSparesFetches
    /// An answer is kept that came after its fetch was forgotten.
    case answersNeedNoFetch
    /// A round is over when it is suspended.
    case suspensionEndsTheRound
    /// Arcs are handed off before the recall is done.
    case handOffWaitsForNobody
    /// A restarted owner does not wait for the leases granted by its previous process.
    case restartedOwnerDoesNotWait
    /// Read leases are given for longer than the serve lease lasts.
    case readLeaseOutlivesServeLease
    /// A copy that was lent while a round waits is kept like any other.
    case loanHasNoEnd
}

/// Counts of the cases that walks have reached, to check that none is missed.
struct WalkCounts {
    var served = 0
    var changes = 0
    var suspensions: UInt64 = 0
    var handOffs = 0
    var takeovers = 0
    var ownerRestarts = 0
    var holderRestarts = 0
    var uploads = 0
    var loans = 0

    mutating func add(_ other: WalkCounts) {
        served += other.served
        changes += other.changes
        suspensions += other.suspensions
        handOffs += other.handOffs
        takeovers += other.takeovers
        ownerRestarts += other.ownerRestarts
        holderRestarts += other.holderRestarts
        uploads += other.uploads
        loans += other.loans
    }
}

/// A clock that began at some time and is a little fast or slow.
struct DriftingClock {
    var offset: Int64
    /// The clock's rate, in thousandths.
    var rate: Int64

    /// Returns the clock's reading at `time`, a whole number of microseconds.
    func show(_ time: Int64) -> Instant { Instant(nanoseconds: offset + time / 1_000 * rate) }
}

/// A node that holds copies: what it knows of the owner, and its storage.
struct WalkHolder {
    let id: NodeID
    let clock: DriftingClock
    var bootID: UInt64 = 1
    var lease = ReadLease()
    var remoteCopies = RemoteCopies()
    /// Values by key.
    var stored: [Int?] = [nil, nil]
    /// The times at which the items expire, on its clock.
    var ends: [Instant?] = [nil, nil]
    /// True while it is too busy to read its messages.
    var isStalled = false
}

/// The walk: a value that is stepped.
struct RandomWalk {
    static let keys = [apple, pear]
    static let names: [[UInt8]] = [[1], [2]]

    let bug: PlantedBug?
    var random: SeededGenerator
    /// In nanoseconds; a whole number of microseconds.
    var time: Int64 = 0
    var counts = WalkCounts()
    /// The first violation found.
    var violation: String?

    // The owner.
    let clock: DriftingClock
    var bootID: UInt64 = 1
    var sessions: ReadSessions
    var rounds = InvalidationRounds()
    /// The end of its serve lease, on its clock.
    var serveUntil = Instant(nanoseconds: 0)
    /// True once it recalls all copies, to hand off its keys.
    var isRecalling = false
    /// True while it waits for the leases of its earlier process to end.
    var isNew = false
    var uploading: [Bool] = [false, false]
    /// The newest value of each key that a client may have read.
    var current: [Int] = [1, 1]
    var nextValue = 2

    var holders: [WalkHolder]
    var bag: [(receiver: NodeID, message: CoherenceMessage)] = []

    init(seed: UInt64, bug: PlantedBug? = nil) {
        self.bug = bug
        var random = SeededGenerator(seed: seed)
        func clock() -> DriftingClock {
            DriftingClock(
                offset: Int64.random(in: 0...1_000_000_000_000, using: &random),
                rate: Int64.random(in: 991...1_009, using: &random))
        }
        self.clock = clock()
        holders = [WalkHolder(id: bob, clock: clock()), WalkHolder(id: cid, clock: clock())]
        let start = self.clock.show(-2_000_000_000)
        sessions = ReadSessions(bootID: 1, at: start)
        self.random = random
        serveUntil = now + milliseconds(2_000)
    }

    /// The owner's clock.
    var now: Instant { clock.show(time) }

    /// True if the owner may serve and change its keys.
    var mayServe: Bool { now < serveUntil && !isRecalling && !isNew }

    mutating func roll(_ sides: Int) -> Int { Int(random.next() % UInt64(sides)) }

    // MARK: The walk

    /// Runs the walk, and stops early if a node serves a stale value.
    mutating func run(steps: Int) {
        for _ in 0..<steps {
            step()
            check()
            if violation != nil { break }
        }
        counts.suspensions += rounds.suspensions
    }

    private mutating func step() {
        let holder = roll(2)
        let key = roll(2)
        switch roll(1_000) {
        case 0..<220: pass(milliseconds: 0, microseconds: 1 + roll(4_000))
        case 220..<240: pass(milliseconds: 30 + roll(600))
        case 240..<520: deliver()
        case 520..<620: ask(holder)
        case 620..<810: fetch(holder, key)
        case 810..<900: change(key)
        case 900..<920: upload(key)
        case 920..<950: holders[holder].isStalled.toggle()
        case 950..<955: startAgain(holder)
        case 955..<960: handOff()
        case 960..<965: restartOwner()
        case 965..<975: recall(key)
        case 975..<980: bag.removeAll { _ in random.next() % 2 == 0 }
        default: renewServeLease()
        }
        stepOwner()
    }

    private mutating func pass(milliseconds: Int, microseconds: Int = 0) {
        time += Int64(milliseconds * 1_000 + microseconds) * 1_000
    }

    /// Checks that no node serves a value after a newer one was applied.
    private mutating func check() {
        for holder in holders {
            let now = holder.clock.show(time)
            for key in 0..<2 {
                guard let session = holder.remoteCopies.session(Self.names[key], Self.keys[key]),
                    covers(holder, session, now), let value = holder.stored[key],
                    holder.ends[key].map({ now < $0 }) ?? true
                else { continue }
                counts.served += 1
                if value != current[key] {
                    violation = "\(holder.id) serves \(value) of key \(key), not \(current[key])"
                }
            }
        }
    }

    private func covers(_ holder: WalkHolder, _ session: UInt64, _ now: Instant) -> Bool {
        switch bug {
        case .leaseEndIsIgnored: holder.lease.session == session
        case .sessionIsIgnored: now < holder.lease.end
        default: holder.lease.covers(session, at: now)
        }
    }

    // MARK: Messages

    mutating func send(_ body: CoherenceMessage.Body, from sender: NodeID, to receiver: NodeID) {
        // One message in sixteen is lost here; others are lost later, from the bag.
        guard roll(16) > 0, bag.count < 64 else { return }
        bag.append((receiver, CoherenceMessage(sender: sender, body: body)))
    }

    /// Hands any message of the bag to its receiver.
    private mutating func deliver() {
        guard !bag.isEmpty else { return }
        let place = roll(bag.count)
        let (receiver, message) = bag[place]
        if let holder = holders.firstIndex(where: { $0.id == receiver }) {
            if holders[holder].isStalled { return }
            bag.remove(at: place)
            take(message.body, holder)
        } else {
            bag.remove(at: place)
            takeAtOwner(message)
        }
    }
}
