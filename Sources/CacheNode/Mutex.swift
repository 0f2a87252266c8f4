// The thread sanitizer does not understand `Synchronization.Mutex`, so substitute one that it does.
#if KILN_THREAD_SANITIZER
    package import NodeTransport

    package typealias Mutex<Value: ~Copyable> = SanitizedMutex<Value>
#endif
