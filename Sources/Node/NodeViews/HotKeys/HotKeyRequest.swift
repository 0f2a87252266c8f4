// Hot key queries are passed from an event loop to the merging thread and back. Summing and
// formatting 15 minutes of history takes tens of milliseconds, and other nodes must be asked too,
// so this work must not block an event loop.
package import Coherence
internal import HotKeys
package import NodeTransport
package import Primitives

/// A query waiting for the merging thread.
package enum HotKeyQuery: Sendable {
    /// A query from an operator connected to this node.
    case request(HotKeyRequest)
    /// A query that another node sent on behalf of an operator.
    case inquiry(CoherenceMessage.Inquiry, from: NodeID)
}

/// The subject of a hot key query.
package enum HotKeySubject: Equatable, Sendable {
    /// The list of hot keys.
    case list(HotKeyQuestion)
    /// A report on a single key, requested from the node that owns it.
    case key([UInt8], owner: NodeID)
    /// The storage and traffic of the keys with this prefix.
    case usage([UInt8])

    /// Returns the query in the form that is sent to other nodes.
    package func inquiry(number: UInt64) -> CoherenceMessage.Inquiry {
        var inquiry = CoherenceMessage.Inquiry(number: number)
        switch self {
        case .list(let question):
            // Only this node applies filters and groups, so ask for as many keys as possible.
            inquiry.count =
                question.asksForNames ? CoherenceMessage.accountKeyLimit : question.count
            let order = HotKeyQuestion.Order.allCases.firstIndex(of: question.order)
            inquiry.order = UInt64(order ?? 0)
            inquiry.historySeconds = question.historySeconds
        case .key(let key, _): inquiry.key = key
        case .usage(let prefix): inquiry.usagePrefix = prefix
        }
        return inquiry
    }
}

package typealias HotKeyRequest = PendingAnswer<HotKeySubject, HotKeyReport>
