// In thread sanitizer builds, a mutex that the sanitizer understands shadows the standard one.
#if KILN_THREAD_SANITIZER
    package import NodeTransport

    package typealias Mutex<Value: ~Copyable> = SanitizedMutex<Value>
#endif
