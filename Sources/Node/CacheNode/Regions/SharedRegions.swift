// The shared-memory regions from which local clients read copies, one per account.
internal import Coherence
internal import NearRegion
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Synchronization

/// All shared-memory regions of a node.
///
/// Lock order: the fetches, then the list of regions, then ``ReadLeases`` or a region's partition.
final class SharedRegions: NearHost, Sendable {
    private struct State {
        var regions: [SharedRegion] = []
        /// Memory for the next region, allocated ahead so that no loop stalls.
        var spare: RegionFiles?
        /// True if a client is waiting for a new region's memory to be allocated.
        var isAwaited = false
        /// The reason why the last allocation failed.
        var failure: String?
        /// The number of regions created so far.
        var count = 0
    }

    /// The result of a request for a region.
    enum Answer {
        case region(SharedRegion)
        /// The main thread is allocating the memory. Ask again when the loop is woken.
        case awaited
        case refused(String)
    }

    /// Incremented whenever the list changes, so that connections look up their region again.
    let generation = Atomic<Int>(0)
    private let state: Mutex<State>
    private let fetches: Mutex<NearFetches>
    private let shape: RegionShape
    private let bootID: UInt64
    private let clock: NodeClock
    private let leases: ReadLeases

    /// Allocates the first region's memory, so that a node without enough memory fails to start.
    init(
        _ configuration: NodeConfiguration, _ cluster: ClusterShared,
        _ coherence: CoherenceShared, _ clock: NodeClock
    ) throws(NodeError) {
        shape = RegionShape(
            byteCount: configuration.nearMemoryBytes, writers: configuration.threads)
        fetches = Mutex(NearFetches(window: shape.usualCopies, secret: .random(in: 0 ... .max)))
        var first = State()
        first.spare = try RegionFiles(shape)
        state = Mutex(first)
        bootID = cluster.bootID
        leases = coherence.leases
        self.clock = clock
    }

    /// The regions that are open.
    var all: [SharedRegion] { state.withLock { $0.regions } }

    func useFetches<Result: Sendable>(_ body: (inout NearFetches) -> Result) -> Result {
        fetches.withLock { body(&$0) }
    }

    func forEachRegion(_ body: (any MirroredRegion) -> Void) { for region in all { body(region) } }

    /// The number of copies in all regions.
    var copyCount: Int {
        var count = 0
        for region in all { region.forEachPart { count += $0.count } }
        return count
    }

    /// The region of an account, if it has asked for one.
    func find(_ account: Account?) -> SharedRegion? {
        state.withLock { state in state.regions.first { $0.isOf(account) } }
    }

    /// Returns an account's region, and creates it if necessary.
    ///
    /// After a failed allocation, only a request for the memory (`isAsked`) causes another.
    func region(for account: Account?, isAsked: Bool = true) -> Answer {
        state.withLock { state in
            if let known = state.regions.first(where: { $0.isOf(account) }) {
                return .region(known)
            }
            guard state.regions.count < RegionShape.regionLimit else {
                return .refused("\(RegionShape.regionLimit) accounts share memory already")
            }
            guard let files = state.spare.take() else {
                if let failure = state.failure {
                    if isAsked { state.failure = nil }
                    return .refused(failure)
                }
                state.isAwaited = true
                return .awaited
            }
            let region = SharedRegion(
                files, for: account, number: state.count, bootID: bootID, clock)
            leases.mirror(in: region)
            state.regions.append(region)
            state.count += 1
            generation.wrappingAdd(1, ordering: .releasing)
            return .region(region)
        }
    }

    /// Allocates a new region's memory if a client is waiting for one; runs on the main thread.
    func prepare(_ inboxes: [LoopInbox]) {
        guard state.withLock({ $0.isAwaited }) else { return }
        var (files, failure): (RegionFiles?, String?)
        do throws(NodeError) { files = try RegionFiles(shape) } catch { failure = "\(error)" }
        state.withLock { state in
            state.isAwaited = false
            (state.spare, state.failure) = (files, failure)
        }
        for box in inboxes { box.ring() }
    }

    /// Closes the regions of accounts that were removed or lost read access.
    func review(_ accounts: Accounts, allowsAnonymous: Bool) {
        state.withLock { state in
            let closed = state.regions.filter { region in
                guard let account = region.account else { return !allowsAnonymous }
                guard let next = accounts.successor(of: account) else { return true }
                return next.keys != account.keys || !next.rights.contains(.read)
            }
            guard !closed.isEmpty else { return }
            for region in closed {
                leases.endMirroring(in: region)
                region.close()
            }
            // Close regions before removing them: a removed region receives no invalidations.
            state.regions.removeAll { $0.isClosed }
            generation.wrappingAdd(1, ordering: .releasing)
        }
    }
}

extension SharedRegion {
    /// Returns true if the account has this region's user name and keys.
    fileprivate func isOf(_ other: Account?) -> Bool {
        account?.name == other?.name && account?.keys == other?.keys
    }
}
