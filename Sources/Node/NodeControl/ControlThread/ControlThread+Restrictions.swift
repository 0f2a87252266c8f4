// Keeps a node of weight 0 from allowing what the owners of the keys deny.
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives
internal import SWIM

extension ControlThread {
    /// Gossips an owner's restrictions, or adopts the owners' on a node of weight 0.
    ///
    /// It runs before each serve lease takes effect, so a node's first clients are restricted too.
    func exchangeRestrictions() {
        let shared = cluster.restrictions
        if cluster.member.weight > 0 {
            let own = Restrictions(
                refusesFlushes: shared.refusesFlushes, redactsKeys: shared.redactsKeys)
            var effects: [ControlPlaneInstance.Effect] = []
            instance.publish(own, at: now, effects: &effects)
            carryOut(effects)
        } else if let owners = Restrictions.ofOwners(among: instance.swim.members) {
            shared.inherit(
                refusesFlushes: owners.contains(.noFlushes),
                redactsKeys: owners.contains(.noKeyNames), at: now)
        }
    }
}
