// The operator's choice of whether a cluster follows its clients.

/// The setting that lets a cluster move its keys to the nodes at which clients ask for them.
public enum FollowMode: UInt8, CaseIterable, Sendable {
    /// The cluster learns how its clients hash, and moves its keys accordingly.
    case on = 1
    /// The cluster learns how its clients hash, and keeps the placement that it has.
    case observe
    /// The cluster learns nothing, and returns to placement by XXH3.
    case off
}
