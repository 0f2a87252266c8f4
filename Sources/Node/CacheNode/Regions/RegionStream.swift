internal import NearRegion
internal import NodeMemory
internal import Primitives

/// The reply to `kiln region`, which waits until the region is allocated and passes its file
/// descriptors to the client.
struct RegionStream: ReplyStream {
    let account: Account?
    /// The region, once it exists.
    private(set) var region: SharedRegion?

    init(for account: Account?) { self.account = account }

    var repeatableCommand: [UInt8]? { Array("kiln region\r\n".utf8) }

    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        switch shared.regions?.region(for: account) {
        case .region(let region):
            // Recheck the login. After a password change, this region may belong to clients that
            // used the new password.
            if let account, shared.accounts?.successor(of: account) == nil { return .failed }
            self.region = region
            let shape = region.files.shape
            reply.append(
                text: "REGION \(RegionHeader.layout) \(shape.regionBytes) \(shape.countsBytes)\r\n")
            return .ended
        case .awaited: return .waiting
        case .refused(let reason):
            reply.append(text: "SERVER_ERROR kiln: \(reason)\r\n")
            return .ended
        case nil: return .failed
        }
    }
}
