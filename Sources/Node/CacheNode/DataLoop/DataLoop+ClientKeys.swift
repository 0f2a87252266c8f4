// Samples the keys that clients ask this loop for, from which the leader learns how they hash.
internal import ClientLearning
internal import MemcacheProtocol
internal import NodeControl

extension DataLoop {
    /// Gives the sampler the entries that it picks from the batch, before they are executed.
    @inline(never)
    mutating func sampleClientKeys() {
        while let position = oneHop.sampler.nextPick(among: batch.count) {
            let entry = batch.entries + position
            let connection = windows[Int(entry.pointee.window)].connection
            oneHop.sampler.record(
                entry.pointee.key,
                connection: UInt64(truncatingIfNeeded: connection.pointee.number),
                isFromPeer: connection.pointee.isPeer)
        }
    }
}
