// The commands that a near node has passed on. `stats` adds them to those that its copies have
// answered. The metrics keep the two apart, so that a sum over all nodes counts no command twice.
internal import DataPlane
internal import Routing

extension CommandOutcome {
    var counter: LoopCounter {
        switch self {
        case .getHit: .sentGetHits
        case .getMiss: .sentGetMisses
        case .set: .sentSets
        case .tooLarge: .sentTooLarge
        case .noMemory: .sentNoMemory
        case .casHit: .sentCASHits
        case .casMiss: .sentCASMisses
        case .casBadValue: .sentCASBadValues
        case .touchHit: .sentTouchHits
        case .touchMiss: .sentTouchMisses
        case .touchUnknown: .sentOtherTouches
        case .deleteHit: .sentDeleteHits
        case .deleteMiss: .sentDeleteMisses
        case .incrementHit: .sentIncrementHits
        case .incrementMiss: .sentIncrementMisses
        case .decrementHit: .sentDecrementHits
        case .decrementMiss: .sentDecrementMisses
        }
    }

    /// The labels of the outcome's series, and the statistics that include it.
    private var names: (command: String, status: String, [WritableKeyPath<ShardCounters, UInt64>]) {
        switch self {
        case .getHit: ("get", "hit", [\.cmdGet, \.getHits])
        case .getMiss: ("get", "miss", [\.cmdGet, \.getMisses])
        case .set: ("set", "other", [\.cmdSet])
        case .tooLarge: ("set", "too_large", [\.storeTooLarge])
        case .noMemory: ("set", "no_memory", [\.storeNoMemory])
        case .casHit: ("cas", "hit", [\.casHits])
        case .casMiss: ("cas", "miss", [\.casMisses])
        case .casBadValue: ("cas", "badval", [\.casBadval])
        case .touchHit: ("touch", "hit", [\.cmdTouch, \.touchHits])
        case .touchMiss: ("touch", "miss", [\.cmdTouch, \.touchMisses])
        case .touchUnknown: ("touch", "other", [\.cmdTouch])
        case .deleteHit: ("delete", "hit", [\.deleteHits])
        case .deleteMiss: ("delete", "miss", [\.deleteMisses])
        case .incrementHit: ("incr", "hit", [\.incrHits])
        case .incrementMiss: ("incr", "miss", [\.incrMisses])
        case .decrementHit: ("decr", "hit", [\.decrHits])
        case .decrementMiss: ("decr", "miss", [\.decrMisses])
        }
    }

    /// The outcome's row in ``Statistic/table``.
    var statistic: Statistic {
        let metric = Statistic.Export.metric(
            "kiln_near_commands_total", "Commands on a near node that no copy answered.")
        return Statistic(
            .loop(counter), .counter,
            metric.series(["command": names.command, "status": names.status]))
    }

    fileprivate func add(_ count: UInt64, to commands: inout ShardCounters) {
        for field in names.2 { commands[keyPath: field] &+= count }
    }
}

extension NodeTotals {
    /// The totals in which the counts of commands include those that a near node has passed on.
    var withForwardedCommands: NodeTotals {
        var totals = self
        for outcome in CommandOutcome.allCases {
            outcome.add(self[outcome.counter], to: &totals.shards.commands)
        }
        return totals
    }
}
