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
            let window = windows[Int(entry.pointee.window)]
            var key = entry.pointee.key
            if case .forward(let step) = entry.pointee.step {
                let command = batch.commands[Int(step.command)]
                // A key in base64 has not been decoded for forwarding.
                let range = command.meta.keyIsBase64 ? 0..<0 : command.key
                key = UnsafeRawBufferPointer(rebasing: window.bytes[range])
            }
            oneHop.sampler.record(key, isFromPeer: window.connection.pointee.isPeer)
        }
    }
}
