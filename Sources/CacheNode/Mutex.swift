// Under the thread sanitizer, use a mutex that it understands instead of Synchronization's.
#if KILN_THREAD_SANITIZER
    package import NodeTransport

    package typealias Mutex<Value: ~Copyable> = SanitizedMutex<Value>
#endif
