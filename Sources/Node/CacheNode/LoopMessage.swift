// The messages that other threads send to a node's event loops.
internal import Coherence
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Primitives
internal import Routing

/// A request from another thread to an event loop.
enum LoopMessage: Sendable {
    /// Serve this new connection, which already counts toward the connection limits.
    ///
    /// Its client may have been waiting from the time `since`.
    case adopt(descriptor: Int32, listener: Int, peer: PeerAddress, since: Instant)
    /// Close unauthenticated connections, because the node is at its connection limit.
    case makeRoom
    /// Accept clients, because the node has its first serve lease.
    case beginServing
    /// Read the client settings again, because they have changed.
    case reloadSettings
    /// Close all connections and exit.
    case stop
    /// Take a step of a restart in place.
    case restart(RestartOrder)
    /// List the loop's connections.
    case describe(ConnectionSurvey)
    /// Carry out an order from the control thread.
    case control(LoopOrder)
    /// Use this list of other nodes' hot keys.
    case hotKeys(HotDirectory)
    /// Deliver this message from another loop's router to this loop's router.
    case router(RouterMail)
    /// Maintain the loop's shards now, instead of at the next tick.
    case maintain
    /// Send these bytes to all other nodes.
    case broadcast([UInt8])
    /// Send each payload to its receiver.
    case send([(receiver: NodeID, bytes: [UInt8])])
    /// Add item sizes and TTLs to a hot-key report, then send it to the given node.
    case tellAccount(CoherenceMessage.Account, to: NodeID)
    /// Answer the given node's `kiln why` about one of this node's keys.
    case tellWhy(CoherenceMessage.Inquiry, to: NodeID)
    /// Pass the JSON of `kiln why` about one of this node's keys to `then`.
    case explain([UInt8], then: @Sendable (String) -> Void)
    /// Invalidate all copies of these keys, which are no longer hot.
    case coolDown([KeyHash])
    /// Tell these holders to drop copies.
    case recall([ReadSessions.Recall])
    /// Reset the counters that track a maximum.
    case resetMaxima
    /// Add the details of this node's items to the report and pass it to `then`.
    case describeItems(HotKeyReport, then: @Sendable (HotKeyReport) -> Void)

    /// True for the messages to other nodes that even an idle node sends.
    var isPeriodic: Bool { if case .broadcast = self { true } else { false } }
}

/// A loop's mailbox.
typealias LoopInbox = Mailbox<LoopMessage>

extension Mailbox<LoopMessage> {
    /// The queue length at which periodic messages for other nodes are dropped.
    static var updateLimit: Int { 256 }

    /// Posts a message, coalescing or dropping periodic updates.
    ///
    /// Most messages need no limit, because they are replies or are rare. Periodic updates keep
    /// arriving even if the loop stalls, so each one either replaces its predecessor or is dropped
    /// if the queue is long.
    func post(_ message: LoopMessage) {
        post(message) { waiting in
            switch message {
            case .hotKeys:
                waiting.removeAll { if case .hotKeys = $0 { true } else { false } }
            case .control(.suspect(let id, _)):
                waiting.removeAll { message in
                    if case .control(.suspect(id, _)) = message { true } else { false }
                }
            case .router(.ownHotKeys):
                waiting.removeAll { if case .router(.ownHotKeys) = $0 { true } else { false } }
            case .makeRoom:
                waiting.removeAll { if case .makeRoom = $0 { true } else { false } }
            case .maintain:
                waiting.removeAll { if case .maintain = $0 { true } else { false } }
            case .broadcast, .send, .tellAccount, .tellWhy: return waiting.count < Self.updateLimit
            default: break
            }
            return true
        }
    }

    /// Wakes the loop to check for answers from other threads.
    func ring() { wakeup.ring() }
}
