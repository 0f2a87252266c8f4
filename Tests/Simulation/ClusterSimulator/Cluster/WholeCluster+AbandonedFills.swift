// A drill: a read waits for a fill that never comes. The other clients cannot show a read that
// waits too long, because they disconnect after three seconds.

import Primitives

extension WholeCluster {
    /// Wins a fill lease and never fills the key; the reads that follow must end in time.
    mutating func abandonFill() throws(Finding) {
        guard let index = choices.pick(nodes.indices.filter { nodes[$0].process != nil }) else {
            return
        }
        let (driller, key) = (ClusterClient.driller, choices.below(keys.count))
        world.note("drill: key-\(key) is never filled, and reads wait at \(nodes[index].name)")
        _ = try carryOut(.delete, key, at: index)
        _ = try carryOut(.vivify, key, at: index)
        // The end of the first lease may release the first read.
        for _ in 0..<2 {
            guard let connection = clients[driller].connection else { return }
            let read = make(.patientRead, key, driller)
            sendAsDriller(read, over: connection)
            let wait = Int64(CommandDraft.fillWait(of: read.number)) * 1_000_000
            try run(atMost: wait + Self.drillPatience) { _ in read.isAnswered }
            guard read.isAnswered else {
                throw Finding("a read waits no longer than it asks", "\(read.brief) has no answer")
            }
        }
    }
}
