// Gossips the things that this node denies its clients, so that near nodes deny them too.

public import Primitives
public import SWIM

extension ControlPlaneInstance {
    /// Publishes this node's restrictions, unless they are unchanged.
    public mutating func publish(
        _ restrictions: Restrictions, at now: Instant, effects: inout [Effect]
    ) {
        var metadata = swim.myself.metadata
        guard metadata.restrictions != restrictions else { return }
        metadata.restrictions = restrictions
        stepSWIM(.metadataChanged(metadata), at: now, &effects)
    }
}
