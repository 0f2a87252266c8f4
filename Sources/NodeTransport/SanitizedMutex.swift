// A lock that the thread sanitizer understands, used only in sanitizer builds (`make tsan`).
#if KILN_THREAD_SANITIZER
    internal import CLinux
    internal import Glibc

    /// A replacement for Synchronization's `Mutex`, built on a pthread mutex.
    ///
    /// The sanitizer does not recognize the futex in the standard `Mutex`, and reports every access
    /// under that lock as a race.
    ///
    /// `@unchecked Sendable`: the value is accessed only under the lock.
    package struct SanitizedMutex<Value: ~Copyable>: ~Copyable, @unchecked Sendable {
        private let lock: UnsafeMutablePointer<pthread_mutex_t>
        private let value: UnsafeMutablePointer<Value>

        package init(_ value: consuming sending Value) {
            lock = .allocate(capacity: 1)
            pthread_mutex_init(lock, nil)
            self.value = .allocate(capacity: 1)
            self.value.initialize(to: value)
        }

        deinit {
            value.deinitialize(count: 1)
            value.deallocate()
            pthread_mutex_destroy(lock)
            lock.deallocate()
        }

        package func withLock<Result: ~Copyable, Failure: Error>(
            _ body: (inout sending Value) throws(Failure) -> sending Result
        ) throws(Failure) -> sending Result {
            pthread_mutex_lock(lock)
            defer { pthread_mutex_unlock(lock) }
            return try body(&value.pointee)
        }
    }

    package typealias Mutex<Value: ~Copyable> = SanitizedMutex<Value>
#endif
