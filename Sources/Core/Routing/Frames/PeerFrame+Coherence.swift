// Decodes what frames say about copies.
internal import Coherence
internal import Primitives

extension CoherenceMessage {
    /// Decodes a frame's payload, which must be a message from `node`.
    init(_ payload: UnsafeRawBufferPointer, of node: NodeID) throws(PeerFrameError) {
        guard let message = try? CoherenceMessage(protobuf: Array(payload)), message.sender == node
        else { throw .unreadable }
        self = message
    }
}

extension NearNote {
    /// Decodes the note with which a frame's payload begins.
    init(_ frame: PeerFrame, _ payload: UnsafeRawBufferPointer) throws(PeerFrameError) {
        guard let note = try? NearNote(protobuf: Array(payload.prefix(frame.noteCount))) else {
            throw .unreadable
        }
        self = note
    }
}
