// `--after-outage` on a standalone node, whose clients drop their writes while it is down.
internal import NodeMemory
internal import Placement

extension NodeConfiguration {
    /// The setting of a standalone node; `--save-to` asks for the items to be kept.
    var standaloneAfterOutage: AfterOutage? {
        cluster == nil ? afterOutage ?? (saveFile == nil ? .auto : .keep) : nil
    }

    /// Discards the items of the previous process if the setting asks for that.
    ///
    /// After a restart in place, `wasOutage` says whether clients have noticed it.
    func applyAfterOutage(to memory: MemoryFile?, wasOutage: Bool? = nil) {
        switch standaloneAfterOutage {
        case .forget where wasOutage != false:
            memory?.discardItems(
                because:
                    "--after-outage is forget; `kiln restart` keeps the address open and the items")
        case .auto where wasOutage == nil && memory?.followsCrash == true:
            memory?.discardItems(
                because:
                    "the previous process did not stop in order, and --after-outage is auto")
        default: break
        }
    }
}
