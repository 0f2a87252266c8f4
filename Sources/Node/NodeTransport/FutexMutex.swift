// The node's lock, which replaces Synchronization's `Mutex`.
//
// In Swift 6.3 that `Mutex` is a priority-inheritance futex. Once a thread waits, the kernel passes
// the lock from one sleeping thread to the next, so every acquisition costs a context switch. With
// a plain futex, any running thread can take a free lock. The thread sanitizer understands it, too.
internal import CLinux
internal import Glibc
public import Synchronization

/// A lock without a value: the three-state mutex of Drepper, "Futexes Are Tricky", section 6.
public struct FutexLock: ~Copyable, Sendable {
    /// The number of checks before a thread sleeps; together they take a few microseconds.
    private static let spinLimit = 100

    /// 0 if the lock is free, 1 if it is held, and 2 if threads may be sleeping as well.
    @usableFromInline let state = Atomic<UInt32>(0)

    /// Creates a free lock.
    public init() {}

    /// Takes the lock, waiting if another thread holds it.
    @inlinable @inline(__always)
    public borrowing func lock() { if !tryLock() { wait() } }

    /// Releases the lock, which the caller must hold.
    @inlinable @inline(__always)
    public borrowing func unlock() {
        if state.exchange(0, ordering: .releasing) == 2 { wake() }
    }

    @inlinable @inline(__always)
    borrowing func tryLock() -> Bool {
        state.compareExchange(expected: 0, desired: 1, ordering: .acquiring).exchanged
    }

    @usableFromInline @inline(never)
    borrowing func wait() {
        for _ in 0..<Self.spinLimit {
            kiln_spin_pause()
            if state.load(ordering: .relaxed) == 0 && tryLock() { return }
        }
        while state.exchange(2, ordering: .acquiring) != 0 {
            withUnsafePointer(to: state) { kiln_futex_wait($0, 2) }
        }
    }

    @usableFromInline @inline(never)
    borrowing func wake() { withUnsafePointer(to: state) { kiln_futex_wake($0) } }
}

/// A value that a ``FutexLock`` guards, with the interface of Synchronization's `Mutex`.
///
/// `@unchecked Sendable`: the value is accessed only under the lock.
public struct FutexMutex<Value: ~Copyable>: ~Copyable, @unchecked Sendable {
    @usableFromInline let lock = FutexLock()
    @usableFromInline let value = UnsafeMutablePointer<Value>.allocate(capacity: 1)

    /// Creates a mutex that guards `value`.
    public init(_ value: consuming sending Value) { self.value.initialize(to: value) }

    deinit { value.deinitialize(count: 1).deallocate() }

    /// Calls `body` with exclusive access to the value.
    @inlinable @inline(__always)
    public borrowing func withLock<Result: ~Copyable, Failure: Error>(
        _ body: (inout sending Value) throws(Failure) -> sending Result
    ) throws(Failure) -> sending Result {
        lock.lock()
        defer { lock.unlock() }
        // ThreadSanitizer would count `&value.pointee` as a write to the constant `value` too.
        let pointer = value
        return try body(&pointer.pointee)
    }
}

package typealias Mutex<Value: ~Copyable> = FutexMutex<Value>
