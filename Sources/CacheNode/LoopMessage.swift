// What other threads of a node tell its loops.
internal import Coherence
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Primitives
internal import Routing

/// A request of another thread to a loop.
enum LoopMessage: Sendable {
    /// Serve this connection, which is counted under that address.
    case adopt(descriptor: Int32, listener: Int, peer: PeerAddress)
    /// The node is full: let strangers go.
    case makeRoom
    /// Let connections go and end.
    case stop
    /// List the loop's connections.
    case describe(ConnectionSurvey)
    /// Do what the control thread orders.
    case control(LoopOrder)
    /// These keys of other nodes are hot.
    case hotKeys(HotDirectory)
    /// Give this to the router, from that of another loop.
    case router(RouterMail)
    /// Tell all other nodes this.
    case broadcast([UInt8])
    /// Tell each of these nodes its own.
    case send([(receiver: NodeID, bytes: [UInt8])])
    /// Tell that node of hot keys, with what is known of their items.
    case tellAccount(CoherenceMessage.Account, to: NodeID)
    /// End all copies of these keys: they are not hot any more.
    case coolDown([KeyHash])
    /// Tell these holders that their sessions are over.
    case recall([(holder: NodeID, session: UInt64)])
    /// Begin the counters anew that hold a highest value.
    case resetMaxima
    /// Complete the picture by what this node's items look like, and hand it on.
    case describeItems(HotKeyReport, then: @Sendable (HotKeyReport) -> Void)
}

/// A loop's mailbox.
typealias LoopInbox = Mailbox<LoopMessage>

extension Mailbox<LoopMessage> {
    /// Messages that wait while news are still taken.
    static var newsLimit: Int { 256 }

    /// Leaves a message.
    ///
    /// Most are answers, or there can be but a few of their kind at once. News come for ever, also
    /// while the loop stands still: the latest one counts, or another one will follow.
    func post(_ message: LoopMessage) {
        post(message) { waiting in
            switch message {
            case .hotKeys:
                waiting.removeAll { if case .hotKeys = $0 { true } else { false } }
            case .control(.suspect(let id, _)):
                waiting.removeAll { message in
                    if case .control(.suspect(id, _)) = message { true } else { false }
                }
            case .makeRoom:
                waiting.removeAll { if case .makeRoom = $0 { true } else { false } }
            case .broadcast, .send, .tellAccount: return waiting.count < Self.newsLimit
            default: break
            }
            return true
        }
    }

    /// Lets the loop look after what others have answered.
    func ring() { bell.ring() }
}
