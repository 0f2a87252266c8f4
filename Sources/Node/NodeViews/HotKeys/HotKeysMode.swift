/// A node's policy for hot keys.
public enum HotKeysMode: String, CaseIterable, Sendable {
    /// Hot keys are not detected.
    case off
    /// Hot keys are detected, but decisions are only logged.
    case observe
    /// Hot keys are detected and copied to other nodes, if there are any.
    case on
}
