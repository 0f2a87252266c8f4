// A write whose value is too large for a connection's buffer, from its first bytes to its last.
internal import DataPlane
public import MemcacheProtocol
public import Primitives

/// A client's write whose value is being received directly into storage.
///
/// The connection fills ``destination``, and must then pass the upload to
/// ``ClusterRouter/finishUpload(_:isWhole:of:behind:observe:)`` or
/// ``ClusterRouter/abandonUpload(_:)``. Until then no other node gets a copy of the key.
public struct ClientUpload: ~Copyable {
    /// The outcome of trying to begin an upload.
    public enum Start: ~Copyable {
        /// Storage is reserved for the value.
        case begun(ClientUpload)
        /// The write may have to wait for copies, so the whole command must be buffered.
        case mustBuffer
        /// There is no storage; the error reply is in the buffer, and the value must be discarded.
        case failed
    }

    /// The outcome of an upload whose value has arrived.
    public enum End: Equatable, Sendable {
        /// The write ran here, or was rejected for lacking its line terminator.
        case executed
        /// The write was forwarded, because the key has a new owner.
        case forwarded
        /// No node can accept the write now.
        case refused
        /// The write must wait for a flush.
        ///
        /// The caller must pause the connection and put these bytes back in its input.
        case flushing([UInt8])
    }

    var upload: Upload
    /// The command as text, with ranges that refer to `line`.
    public let command: Command
    let line: [UInt8]
    /// The decoded key.
    public let key: [UInt8]
    /// The key's hash.
    public let hash: KeyHash
    /// For a binary request, the parsed header and the raw bytes that precede the value.
    public let request: (head: BinaryHead, bytes: [UInt8])?

    /// The bytes that the client sent before the value.
    public var head: [UInt8] { request?.bytes ?? line }

    /// The memory for the value, without its line terminator.
    public var destination: UnsafeMutableRawBufferPointer { upload.destination }
}
