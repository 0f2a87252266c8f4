// One loop's part in copies of hot keys: the rules are in Routing, this is what surrounds them.
internal import Coherence
internal import Routing

/// One loop's state for copies of hot keys.
struct LoopCoherence: ~Copyable {
    /// Copies of other nodes' keys, and who else has them.
    var copies: CopyKeeper
    /// Commands that wait until copies of this node's keys have ended.
    var deferred: DeferredCommands
    /// The hot keys of other nodes, as their owners tell of them.
    var directory: HotDirectory?
    /// Answers of owners and holders; taken when the turn's clock has been read.
    var answers: [CoherenceMessage] = []
    /// The clients that are to see copies on their way.
    var awaited = AwaitedCopies()

    init(loop: Int, _ balance: ReadBalance) {
        copies = CopyKeeper(balance)
        deferred = DeferredCommands(loop: loop)
    }
}
