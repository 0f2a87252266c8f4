// Under the thread sanitizer, replace Synchronization's `Mutex` with one that it understands.
#if KILN_THREAD_SANITIZER
    package import NodeTransport

    package typealias Mutex<Value: ~Copyable> = SanitizedMutex<Value>
#endif
