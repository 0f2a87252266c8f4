internal import Routing

extension PeerVersions {
    /// The newest peer protocol version that this node supports.
    package static let newest: UInt16 =
        UnsafeSwitches.active.contains(.usesPreviousProtocol) ? oldest : latest
}
