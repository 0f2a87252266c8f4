// A value at an address of its own.

/// A value on the heap with one owner.
///
/// A state that holds its data in a box is changed by moving one word, and data that stay are
/// changed in place.
struct Box<Value: ~Copyable>: ~Copyable {
    /// The address of the value, valid for as long as the box.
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
