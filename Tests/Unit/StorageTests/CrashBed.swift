// The memory of a killed process: copied at an arbitrary instruction, then reopened.
import Glibc
import Primitives
import Synchronization
import Testing

@testable import Storage

/// The state that clients may rely on at some moment of a run.
struct ModelState {
    var model: [Int: ModelItem]
    var flushes: [(prefix: [UInt8], minVersion: Version)]
    var minVersion: Version
    var now: Instant

    func expected(_ key: Int, _ name: [UInt8]) -> ModelItem? {
        guard let item = model[key], !item.attributes.expiry.hasPassed(at: now),
            item.attributes.version >= minVersion,
            !flushes.contains(where: {
                item.attributes.version < $0.minVersion && name.starts(with: $0.prefix)
            })
        else { return nil }
        return item
    }
}

extension ModelRun {
    var state: ModelState {
        ModelState(model: model, flushes: flushes, minVersion: store.minVersion, now: clock.now)
    }
}

/// A copy of a pool's memory, taken by a signal handler that interrupts the pool's thread.
///
/// Only one exists at a time, because signal handlers can access only globals.
enum Snapshot {
    /// Source, target and length; a length of 0 asks for nothing.
    nonisolated(unsafe) private static let order = UnsafeMutablePointer<UInt>.allocate(capacity: 3)

    static func prepare() {
        order.initialize(repeating: 0, count: 3)
        signal(SIGUSR2) { _ in Snapshot.take() }
    }

    private static func take() {
        guard order[2] != 0, let source = UnsafeRawPointer(bitPattern: order[0]),
            let target = UnsafeMutableRawPointer(bitPattern: order[1])
        else { return }
        memcpy(target, source, Int(order[2]))
        order[2] = 0
    }

    /// Has the next signal copy `pool` to `copy`.
    static func ask(from pool: TestPool, to copy: TestPool) {
        guard let source = pool.lasting, let target = copy.lasting else { return }
        (order[0], order[1]) = (source.start, target.start)
        order[2] = UInt(source.shape.byteCount)
    }

    /// True if the copy was made.
    static var isTaken: Bool { order[2] == 0 }

    /// Makes the copy now.
    static func takeNow() { take() }

    static func forget() { order[2] = 0 }
}

/// Sends signals at arbitrary times to the thread that created it.
final class SignalRain {
    private final class Target: Sendable {
        let thread: pthread_t
        let isOver = Atomic(false)
        init(_ thread: pthread_t) { self.thread = thread }
    }

    private let target = Target(pthread_self())
    private var thread = pthread_t()

    init() {
        // Thread pool threads block signals.
        Self.mask(SIG_UNBLOCK)
        pthread_create(
            &thread, nil,
            { argument in
                guard let argument else { return nil }
                let target = Unmanaged<Target>.fromOpaque(argument).takeUnretainedValue()
                var random = SeededGenerator(seed: 5)
                while !target.isOver.load(ordering: .relaxed) {
                    usleep(50 + UInt32(random.next() % 400))
                    pthread_kill(target.thread, SIGUSR2)
                }
                return nil
            }, Unmanaged.passUnretained(target).toOpaque())
    }

    func end() {
        target.isOver.store(true, ordering: .relaxed)
        pthread_join(thread, nil)
        Self.mask(SIG_BLOCK)
    }

    private static func mask(_ how: Int32) {
        var set = sigset_t()
        sigemptyset(&set)
        sigaddset(&set, SIGUSR2)
        pthread_sigmask(how, &set, nil)
    }
}

extension TestPool {
    /// Memory of the same kind, for a copy.
    func another() -> TestPool {
        TestPool(
            limitBytes: pool.withLock { $0.limitBytes }, geometry: geometry,
            segmentCount: slotCount / geometry.segmentSlots, isLasting: true)
    }

    /// Opens the memory left by a process, without indexing its items yet.
    func reopen(evicts: Bool = true, secret: UInt64 = 42) -> Store {
        var store = makeStore(evicts: evicts, secret: secret)
        guard let lasting else { return store }
        let remains = pool.withLock {
            $0.reopen(infos: lasting.start + UInt(lasting.shape.infos), slotEnd: slotCount + 1)
        }
        store.reopen(remains[0])
        return store
    }
}

/// Finds faults in the memory of a process that was killed at or between two states.
///
/// Items that are equal in both states must be present, unless eviction is allowed. An item that
/// was being changed may have either value, or be missing.
func complaints(
    about copy: TestPool, between before: ModelState, and after: ModelState, keys: [[UInt8]],
    mayVanish: Bool, latest: UInt64
) -> [String] {
    var store = copy.reopen()
    var complaints: [String] = []
    func look(_ key: Int, mayVanish: Bool) {
        let allowed = [before, after].map { $0.expected(key, keys[key]) }
        guard let item = store.item(keys[key], at: after.now) else {
            if !mayVanish && allowed.allSatisfy({ $0 != nil }) && allowed[0] == allowed[1] {
                complaints.append("key \(key) is gone")
            }
            return
        }
        let found = ModelItem(
            value: store.value(of: item).withUnsafeBytes { Array($0) },
            attributes: store.attributes(of: item))
        if !allowed.contains(found) {
            complaints.append("key \(key) has \(found.attributes), not \(allowed)")
        }
    }
    var steps = 0
    while store.maintain(at: after.now), store.isReopening {
        steps += 1
        if steps % 8 == 0 { for key in keys.indices { look(key, mayVanish: true) } }
    }
    for key in keys.indices { look(key, mayVanish: mayVanish) }
    if store.latestVersion.value <= latest { complaints.append("versions go back") }
    store.checkInvariants(pool: copy)
    return complaints
}
