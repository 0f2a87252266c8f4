// Thread sanitizer builds replace Synchronization's `Mutex` with a lock that the sanitizer
// recognizes.
#if KILN_THREAD_SANITIZER
    package import NodeTransport

    package typealias Mutex<Value: ~Copyable> = SanitizedMutex<Value>
#endif
