// A uniquely owned heap allocation.

/// A heap-allocated value with a single owner.
///
/// An enum with a boxed payload changes state by moving one word, and the payload can be mutated in
/// place.
struct Box<Value: ~Copyable>: ~Copyable {
    /// The address of the value, which is valid for the lifetime of the box.
    let address: UnsafeMutablePointer<Value>

    init(_ value: consuming Value) {
        address = .allocate(capacity: 1)
        address.initialize(to: value)
    }

    deinit {
        address.deinitialize(count: 1)
        address.deallocate()
    }
}
