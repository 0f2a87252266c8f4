// In thread sanitizer builds, shadows Synchronization's Mutex with a lock that the sanitizer
// understands.
#if KILN_THREAD_SANITIZER
    package import NodeTransport

    package typealias Mutex<Value: ~Copyable> = SanitizedMutex<Value>
#endif
