// A read on a near node, and the node's state that its event loops share.
public import Coherence
internal import MemcacheProtocol
internal import Primitives

/// An event loop's access to the fetches and regions of a node that shares memory.
public protocol NearHost: AnyObject {
    /// Calls `body` with exclusive access to the node's fetches; `body` may use the regions.
    func useFetches<Result: Sendable>(_ body: (inout NearFetches) -> Result) -> Result

    /// Calls `body` with each region that programs may be reading.
    func forEachRegion(_ body: (any MirroredRegion) -> Void)
}

/// A client's read that a near node is about to forward, unless it has a copy.
struct NearRead {
    /// The read, which a copy must be able to answer (`Command.isAnsweredByCopy`).
    let command: KeyedCommand
    /// The region of the client's account.
    let region: any MirroredRegion
    /// The index of the member that the read goes to.
    let member: Int
    /// True if that member is not the key's owner, so it cannot grant a copy.
    let isToHolder: Bool

    /// The flags of a meta get, or nil for other reads.
    private var meta: MetaArguments? {
        switch command.form {
        case .text(let line), .plainMetaGet(let line): line.command.pointee.meta
        case .retrieval, .binary: nil
        }
    }

    /// True if a known miss can answer the read.
    var acceptsMiss: Bool { meta?.has("N") != true }

    /// True if the owner's reply contains the value.
    var bringsValue: Bool { !isToHolder && meta?.has("v") != false }
}
