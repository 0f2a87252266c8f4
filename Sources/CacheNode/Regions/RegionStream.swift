internal import NearRegion
internal import NodeMemory
internal import Primitives

/// Waits for a region's memory; the line that tells of it brings the descriptors.
struct RegionStream: ReplyStream {
    let account: Account?
    /// The region, as soon as it is there.
    private(set) var region: SharedRegion?

    init(for account: Account?) { self.account = account }

    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        switch shared.regions?.region(for: account) {
        case .region(let region):
            // Another loop may know the user's next password already, and have made it for that.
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
