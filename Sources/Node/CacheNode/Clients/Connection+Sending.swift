// Writes a connection's buffered output to its socket.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import Storage
internal import TLS

/// The result of a send.
enum SendResult {
    case sent(Int)
    case failed
}

extension Connection {
    /// The maximum number of buffers per `sendmsg` call.
    private static let partLimit = 64

    /// Sends `bytes` with stored values inserted at `splices`, omitting the first `skipped` bytes.
    func transmit(
        _ bytes: UnsafeRawBufferPointer, _ splices: [Splice], from skipped: Int
    ) -> SendResult {
        var sent = 0
        while true {
            let (count, wanted) = transmitOnce(bytes, splices, from: skipped + sent)
            if wanted == 0 { return .sent(sent) }
            if count < 0 {
                if errno == EINTR { continue }
                return errno == EAGAIN ? .sent(sent) : .failed
            }
            sent += count
            if count < wanted { return .sent(sent) }
        }
    }

    /// Calls `sendmsg` once with up to ``partLimit`` parts; returns the bytes sent and offered.
    private func transmitOnce(
        _ bytes: UnsafeRawBufferPointer, _ splices: [Splice], from skipped: Int
    ) -> (count: Int, wanted: Int) {
        withUnsafeTemporaryAllocation(of: iovec.self, capacity: Self.partLimit) { parts in
            var used = 0
            var wanted = 0
            var skip = skipped
            var position = 0
            func add(_ part: UnsafeRawBufferPointer) {
                if skip >= part.count {
                    skip -= part.count
                    return
                }
                guard used < Self.partLimit, let start = part.baseAddress else { return }
                parts[used] = iovec(
                    iov_base: UnsafeMutableRawPointer(mutating: start + skip),
                    iov_len: part.count - skip)
                wanted += part.count - skip
                skip = 0
                used += 1
            }
            for splice in splices {
                if used == Self.partLimit { break }
                add(UnsafeRawBufferPointer(rebasing: bytes[position..<splice.offset]))
                add(splice.value.bytes)
                position = splice.offset
            }
            add(UnsafeRawBufferPointer(rebasing: bytes[position...]))
            if wanted == 0 { return (0, 0) }
            if let tls, let first = parts.baseAddress {
                return (tls.send(descriptor, first, count: used), wanted)
            }
            var message = msghdr()
            message.msg_iov = parts.baseAddress
            message.msg_iovlen = used
            return (sendmsg(descriptor, &message, Int32(MSG_NOSIGNAL)), wanted)
        }
    }

    /// Sends as much as the socket takes, unless other output is waiting or must be encrypted.
    ///
    /// After an error it returns 0, and the ordinary send of the same bytes reports the error.
    func sendAtOnce(_ bytes: UnsafeRawBufferPointer) -> Int {
        guard tls == nil, state.output == nil else { return 0 }
        return max(0, send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL)))
    }

    /// Sends a final message before the connection closes, without guaranteeing delivery.
    func sendFinalMessage(_ bytes: UnsafeRawBufferPointer) {
        if let tls {
            _ = tls.send(descriptor, bytes)
        } else {
            _ = send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
        }
    }

    /// Sends the TLS closure alert, unless a reply is still incomplete.
    func endSession() {
        guard state.output == nil else { return }
        tls?.end(descriptor)
    }
}
