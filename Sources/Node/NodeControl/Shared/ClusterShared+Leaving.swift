// An orderly stop, which must not drop the deletes that the node's soft answers have promised.
internal import Glibc
package import Logging
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Synchronization
internal import Placement

extension ClusterShared {
    /// The interval at which the stopping thread looks for the other threads' progress.
    private static let pollMicroseconds: UInt32 = 2_000

    /// Delivers the owed deletes, leaves the cluster and collects the deletes that remain.
    ///
    /// The event loops must still run. `tend` is called during the waits.
    package func leave(_ node: any ControlledNode, tend: () -> Void = {}) {
        func wait(while condition: () -> Bool) {
            while condition() {
                tend()
                usleep(Self.pollMicroseconds)
            }
        }
        func collect<Value>(_ answers: [LoopAnswer<Value>]) -> [Value] {
            wait { answers.contains { $0.value == nil } }
            return answers.compactMap(\.value)
        }
        if guest != nil { node.send(.returnLeases, loop: 0) }
        outages.use { $0.beginStop() }
        let end = node.clock.now.advanced(by: .seconds(configuration.deliveringSeconds))
        wait { outages.owesDeletes && node.clock.now < end }
        // The published statistics lack the items of the last tick.
        let sizes = node.askLoops(LoopOrder.countBytes)
        var drain = DrainProgress(ownShare)
        post(.leave)
        wait {
            drain.note(ownShare)
            return !hasEnded.load(ordering: .acquiring)
        }
        let storedBytes = collect(sizes).reduce(0, +)
        drain.report(of: storedBytes, isMember: ownShare != nil, to: node.logger)
        guard outages.owesDeletes else { return }
        restart.bequeath(Array(collect(node.askLoops(LoopOrder.listDeletes)).joined()))
    }

    /// This node's share of the keys; nil if the routing table does not list it.
    private var ownShare: Double? {
        guard let table = table.withLock({ $0 })?.gate.table else { return nil }
        return table.ownIndex.map { table.shares[$0].share }
    }

    /// Leaves the deletes that are still owed to the node's next start; no loop may run any more.
    package func saveOwedDeletes(_ logger: Logger) {
        guard case let count = outages.use({ $0.count }), count > 0 else { return }
        var fate = "they are lost, because the node has no --data-dir"
        if let files = outages.files {
            do throws(NodeError) {
                try files.synchronize()
                fate = "the node sends them if it starts again and finds them in \(files.path)"
            } catch { fate = "they are lost: \(error)" }
        }
        logger.warning(
            """
            owed deletes could not be delivered, and \(fate); if their owner returns without \
            them, send flush_all to remove its stale values
            """, metadata: ["deletes": "\(count)"])
    }

    /// Takes over the deletes that earlier processes have left, and passes them to event loop 0.
    ///
    /// The loop gets them before its first table, so no key is served without its owed delete.
    func inheritOwedDeletes(on node: any ControlledNode) throws(NodeError) {
        if let files = outages.files { restart.addSaved(try files.load(node.logger)) }
        node.send(.inheritDeletes, loop: 0)
    }
}

/// One event loop's answer to a stopping node.
package final class LoopAnswer<Value: Sendable>: Sendable {
    private let answer = Mutex<Value?>(nil)

    /// Nil until the loop has answered.
    package var value: Value? {
        get { answer.withLock { $0 } }
        set { answer.withLock { $0 = newValue } }
    }
}

extension ControlledNode {
    /// Sends an order to each event loop, and returns the places for their answers.
    fileprivate func askLoops<Value>(_ order: (LoopAnswer<Value>) -> LoopOrder)
        -> [LoopAnswer<Value>]
    {
        (0..<loopCount).map { loop in
            let answer = LoopAnswer<Value>()
            send(order(answer), loop: loop)
            return answer
        }
    }
}

extension ClusterConfiguration {
    /// The longest drain under a service manager, which waits as long as the node asks it to.
    private static let managedDrainSeconds = 3_600

    /// The time for hand-offs at a stop, without and with the extensions while they are running.
    var drainMilliseconds: ClosedRange<Int> {
        let isExtended = drainTimeout == nil && getenv("NOTIFY_SOCKET") != nil
        return drainSeconds * 1_000...(isExtended ? Self.managedDrainSeconds : drainSeconds) * 1_000
    }

    /// The longest time for which a stopping node delivers its owed deletes before it leaves.
    package var deliveringSeconds: Int {
        min(drainSeconds, Int(OutageLedger.stopTimeout.wholeSeconds))
    }
}
