// Large values, received straight into storage.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Primitives
internal import Storage

/// A large value that is being received directly into storage.
struct PendingUpload: ~Copyable {
    var upload: Upload
    var command: Command
    /// Copies of the command line and the decoded key, since the receive buffer is reused.
    var line: [UInt8]
    var key: [UInt8]
    var hash: KeyHash
    var shard: Int
    /// For a binary request, the parsed header and the raw bytes that precede the value.
    var request: (head: BinaryHead, bytes: [UInt8])?
    /// Bytes of the value received.
    var received = 0
    /// The line terminator after the value.
    var tail: (UInt8, UInt8) = (0, 0)
    var tailReceived = 0

    /// True once the value and its terminator have arrived.
    var isComplete: Bool { tailReceived == 2 && received == upload.destination.count }
}

extension PendingUpload {
    /// Copies the already received part of the value into storage.
    mutating func copyReceived(_ bytes: UnsafeRawBufferPointer) {
        let destination = upload.destination
        let part = min(bytes.count, destination.count)
        if part > 0, let target = destination.baseAddress, let source = bytes.baseAddress {
            target.copyMemory(from: source, byteCount: part)
        }
        if request != nil {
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
        let left = upload.destination.count - received
        received += min(count, left)
        tailReceived += max(0, count - left)
    }

    /// Commits the received value to its shard.
    ///
    /// - Returns: False if the line terminator is missing, in which case the value is discarded.
    consuming func finish(
        shards: ShardAccess, isWhole: Bool, notBefore: Version, at time: ClockReading,
        reply: inout ReplyBuffer,
        tap: inout WatchTap, descriptor: Int32
    ) -> Bool {
        guard isWhole else {
            abandon(shards: shards)
            return false
        }
        let (command, hash, line, key) = (self.command, self.hash, self.line, self.key)
        var upload: Upload? = self.upload
        shards.withShard(self.shard) { instance in
            guard let upload = upload.take() else { return }
            instance.rounds.endUpload(hash)
            instance.finishUpload(
                upload, command, line: line.span.bytes, key: key.span.bytes, hash: hash,
                at: Moment(time, notBefore: notBefore), reply: &reply)
            if !instance.watching.isEmpty {
                key.withUnsafeBytes {
                    tap.collect(&instance, command.verb, $0, descriptor: descriptor, at: time)
                }
            }
        }
        return true
    }

    /// Frees the space reserved for the value.
    consuming func abandon(shards: ShardAccess) {
        var upload: Upload? = self.upload
        let hash = self.hash
        shards.withShard(self.shard) { instance in
            instance.rounds.endUpload(hash)
            if let upload = upload.take() { instance.abandonUpload(upload) }
        }
    }
}

extension Connection {
    /// Removes and returns the large value that the connection is receiving.
    mutating func takeUpload() -> PendingUpload? {
        guard let pending = upload else { return nil }
        upload = nil
        defer { pending.deallocate() }
        return pending.move()
    }
}
