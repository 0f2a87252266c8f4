// Large values, received straight into storage.
internal import Routing

/// A large value that is being received directly into storage.
struct PendingUpload: ~Copyable {
    var value: ClientUpload
    /// Bytes of the value received.
    var received = 0
    /// The line terminator after the value.
    var tail: (UInt8, UInt8) = (0, 0)
    var tailReceived = 0

    /// True once the value and its terminator have arrived.
    var isComplete: Bool { tailReceived == 2 && received == value.destination.count }

    /// True if the value is followed by `\r\n`, so it had the announced size.
    var hasTerminator: Bool { tail == (13, 10) }
}

extension PendingUpload {
    /// Copies the already received part of the value into storage.
    mutating func copyReceived(_ bytes: UnsafeRawBufferPointer) {
        let destination = value.destination
        let part = min(bytes.count, destination.count)
        if part > 0, let target = destination.baseAddress, let source = bytes.baseAddress {
            target.copyMemory(from: source, byteCount: part)
        }
        if value.request != nil {
            // A binary value has no line terminator.
            tail = (13, 10)
            tailReceived = 2
        } else if bytes.count > part {
            tail.0 = bytes[part]
            tailReceived = 1
        }
        received = part
    }

    /// Records that `count` more bytes have arrived.
    mutating func noteReceived(_ count: Int) {
        let left = value.destination.count - received
        received += min(count, left)
        tailReceived += max(0, count - left)
    }
}
