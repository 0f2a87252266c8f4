// The situations that the simulator must cover.

/// A counted situation; over a set of seeds, each must occur at least once.
public enum CoverageEvent: Int, CaseIterable, Sendable {
    // Packets.
    case operations, packetsSent, packetsLost, packetsCut, packetsDoubled, packetsTooLate
    case messagesEncoded
    // Faults, counted when they take effect.
    case datagramBlocks, blindnesses
    case partitions, oneWayPartitions, isolations, partialPartitions, clogs, losses, duplications
    case reorderings, kills, powerLosses, blackouts, wipes, pauses, slowDisks, syncErrors, bitFlips
    case drifts, clockLeaps, restarts
    // Disks.
    case syncs, lostWrites, tornWrites, corruptFilesRefused
    // Raft.
    case preVotes, elections, leaders, stepDowns, appends, rejections, truncations, commits
    case proposals, proposalsForwarded, writesAnswered, readIndexReads, readsRefused
    case membershipChanges, learnersAdded, votersRemoved, leadershipTransfers
    case snapshotsTaken, snapshotsInstalled, snapshotChunks
    // SWIM.
    case streamPings, datagramsFoundBlocked, deafMembers
    case pings, pingRequests, acks, nacks, suspicions, refutations, deaths, leaves
    case joins, pushPulls, rejoins
    // Whole nodes: control plane.
    case tables, leases, leaselessRemovals, forgotten, flushes, flushesDone, renewals, votesGivenUp
    case strangersMet, leadersPaused, killsWhileForming, lastOwnersLeft
    case fullDisks, allDisksSlow, splits, replications, emptiedDisks, evictions
    case prefixFlushes, prefixFlushesDone, flushesForgotten, flushedCopies, tablesQueued
    // Whole nodes: loops and clients.
    case hits, misses, refusals, outcomesUnknown, clientsGaveUp, connectionsHeld, turnsInterrupted
    case linksAwaited, readWindowsAwaited, slowReads, fetchesAwaited, sharedReplies
    case withheld, ownersUnreachable, forwards, forwardsGivenUp, linksDropped
    case refusedBehind, refusedExpired, refusedWithheld, refusedMoved, timeQuestions
    case cutOffs, framesOfSeveralKeys, controlsStarved
    case readsJoined, forwardsSentAgain, peersHeld, commandsRunPaused
    case softAnswers, lateAnswers, oldValuesDeleted, newValuesSpared, fillsNotStored
    case failedWritesOwed, owedFlushesDone, deletesLoaded, longOutages
    case slowReplies, returnsAwaited
    case abandonedValuesRefused, abandonedValuesFollowed
    case addressesClosed, addressesReopened, commandsAtReopened, failovers, droppedWritesRead
    case commandsUnderBounds, valuesHidden, renewedValuesHidden
    case majoritiesDiscarded, majoritiesStopped, guestEpochs, valuesHiddenAtGuests
    case connectionsReset, connectionsCut, binaryResponses, touches, oversizeValues
    case uploads, uploadsBuffered, uploadsRedirected, clientFlushes, flushesAwaited
    // Whole nodes: hot copies.
    case copyMessages, readLeases, fetches, fetchesRefused, copiesKept, copiesLent, copyReads
    case holderReads, hotReads, hotReadsOfCopies, hotReadsOfRegions
    case orders, commandsQueued, queuedRefused, roundsSuspended, recalls
    case prefixRecalls, recallsSpared, leasesOutlived, clocksReadEarly, evictedItemsDeleted
    // Near nodes' copies.
    case nearFetches, nearReads, knownMisses, ownCopiesReleased, copiesReleased, releasesOvertaken
    case copiesUnprofitable, directoriesFull, leasesWithheld, nearCopiesExpired
    // Whole nodes: hand-offs.
    case handOffsBegun, handOffsSwitched, handOffsEnded, handOffsAborted, coldBeginnings
    case handOffsBegunAgain, handOffMessages, elementsApplied, keysKept, timesToLive
    case leftEmpty, leftInHaste, drainsDone, itemsAbandoned, itemsKept, itemsDelivered, itemsSettled
    case lateTables, weightsChanged, linksStalled, stragglers, killsInHandOffs, handOffsStalled
    // Whole nodes: restarts that keep items.
    case restartsWithItems, clustersStopped, memoryFilesReopened, savedItemsLoaded
    case partialSaves
    case savedItemsRepacked, itemFilesRefused, changesWhileLoading, wrongHeirs, flushesMissed
    case flushFloods, keptInMemoryServed, keptOnDiskServed, keptWhileAwayServed, keptItemsDemanded
    // Whole nodes: following the clients.
    case homesChanged, crossingsBegun, crossingsEnded, crossingsBack, membersLostInCrossings
    case itemsRestamped, renewedKeepingCAS, itemsCrossed
    // Whole nodes: restarts in place.
    case successorsStarted, successorsLate, restartsUnsupported, restartsUnnoticed, killsInRestarts
    case commandsPassedOn, deletesInherited
    // Whole nodes: older releases.
    case olderLinks, upgrades
    // Whole nodes: fill leases.
    case fillsGranted, fillsStored, fillsRefused, fillsReleased, fillsHeldBack
    case fillsAwaited, fillsEnded
    // Whole nodes: the leases of plain reads.
    case plainReadsWaited, readsAskedAgainHere, readsAskedAgainElsewhere, waitsEndedByRequests
    case setsOvertaken, addsOvertaken, fillsOvertakenByFlushes, ownDeletesSpared, smallAddsSpared
    case earlyRefreshes, stampedesDrilled, refreshesDrilled
    // Whole nodes: locks.
    case lockGrants, lockWaits, lockRenewals, locksForsaken, lockRetries, locksRefused
    case fencedWrites, lateWritesRefused, locksRenewedLate
    // Whole nodes: a leader that applies entries after its followers.
    case readsAtLaggingLeaders, owedDeletesDrilled
    // Backups
    case repliesHeld, writesBackedUp, backupReads, backupsStuck, backupMessagesDelayed
    case valuesDemoted, valuesRead, valuesLoaded, valuesLost, flashStalls, flushesDuringReads
    case guestsStarted, guestsCloned, guestsKilled, guestsStopped, guestsPaused, guestLinksLost
    case guestCopies, guestsInterrupted, tunnelsOpened
    case valuesMoved, changesDuringMoves, flushesDuringMoves, movesCutShort
    case machinesLostWithBackups, ownersLostWithWrites, discardedKeysBackedUp, backupNodesLagging
    /// Machines that were lost during a planned event, and writes that were sent again.
    case machinesLostInEvents, writesRepeated, deletesRepeated
    /// Clusters that were stopped in order, and started again without one of their nodes.
    case majoritiesStarted
    /// Starts of all nodes, of which one loads slowly or has saved only a part.
    case hamperedStarts
    // The fast failover
    case witnessesListed, earlyRemovals, failoversTimed, wrongAccusations, stallsOutlasted
    case quickReturns, itemsRestored, backupsResumed
}

extension CoverageEvent {
    /// The events that every simulation must cover.
    static let world: [CoverageEvent] = [
        .packetsSent, .packetsLost, .packetsCut, .packetsDoubled, .packetsTooLate, .partitions,
        .oneWayPartitions, .isolations, .clogs, .losses, .duplications, .reorderings, .kills,
        .pauses, .drifts, .clockLeaps, .restarts,
    ]
}

extension CoverageEvent {
    /// The additional events of the Raft simulation.
    static let raft: [CoverageEvent] = [
        .partialPartitions, .powerLosses, .blackouts, .wipes, .slowDisks, .syncErrors, .bitFlips,
        .syncs, .lostWrites, .tornWrites, .corruptFilesRefused, .preVotes, .elections, .leaders,
        .stepDowns,
        .appends, .rejections, .truncations, .commits, .operations, .proposals,
        .proposalsForwarded, .writesAnswered, .readIndexReads, .readsRefused,
        .membershipChanges, .learnersAdded, .votersRemoved, .leadershipTransfers, .snapshotsTaken,
        .snapshotsInstalled, .snapshotChunks, .messagesEncoded,
    ]

    /// The additional events of the SWIM simulation.
    static let swim: [CoverageEvent] = [
        .datagramBlocks, .blindnesses, .streamPings, .datagramsFoundBlocked, .deafMembers,
        .pings, .pingRequests, .acks, .nacks, .suspicions, .refutations, .deaths, .leaves, .joins,
        .pushPulls, .rejoins, .partialPartitions, .messagesEncoded,
    ]

    /// The events of a cluster that follows its clients.
    public static let following: [CoverageEvent] = [
        .homesChanged, .crossingsBegun, .crossingsEnded, .crossingsBack, .membersLostInCrossings,
        .itemsRestamped, .renewedKeepingCAS, .itemsCrossed,
    ]

    /// Events of a cluster with backups.
    public static let backups: [CoverageEvent] = [
        .repliesHeld, .writesBackedUp, .backupReads, .backupsStuck, .backupMessagesDelayed,
        .machinesLostWithBackups, .ownersLostWithWrites, .discardedKeysBackedUp,
        .backupNodesLagging,
        .machinesLostInEvents, .writesRepeated, .deletesRepeated, .majoritiesStarted,
        .hamperedStarts,
    ]

    /// The events of a cluster with flash.
    public static let flash: [CoverageEvent] = [
        .valuesDemoted, .valuesRead, .valuesLoaded, .valuesLost, .flashStalls,
        .flushesDuringReads, .valuesMoved, .changesDuringMoves,
    ]

    /// The events of a cluster with flash that a few seeds may lack.
    public static let rareFlash: [CoverageEvent] = [.flushesDuringMoves, .movesCutShort]

    /// Events of a near node and its programs.
    static let near: [CoverageEvent] = [
        .operations, .misses, .copyReads, .copyMessages, .packetsLost, .pauses, .kills,
        .readLeases, .orders, .commandsQueued, .recalls,
        .evictions, .nearFetches, .nearReads, .knownMisses, .ownCopiesReleased, .copiesReleased,
        .releasesOvertaken, .copiesUnprofitable, .directoriesFull, .leasesWithheld,
    ]

    /// The additional events of the whole-cluster simulation.
    static let cluster: [CoverageEvent] = [
        .datagramBlocks, .blindnesses, .datagramsFoundBlocked, .deafMembers, .strangersMet,
        .leadersPaused, .killsWhileForming, .lastOwnersLeft,
        .partialPartitions, .powerLosses, .blackouts, .wipes, .slowDisks, .syncErrors, .syncs,
        .lostWrites, .tornWrites, .leaders, .operations, .writesAnswered, .membershipChanges,
        .snapshotsInstalled, .messagesEncoded, .suspicions, .deaths, .leaves, .joins, .tables,
        .leases, .leaselessRemovals, .forgotten, .flushes, .flushesDone, .renewals, .votesGivenUp,
        .prefixFlushes, .prefixFlushesDone, .flushesForgotten, .flushedCopies, .tablesQueued,
        .fullDisks, .allDisksSlow, .partialSaves, .hits, .misses, .refusals, .outcomesUnknown,
        .clientsGaveUp, .connectionsHeld,
        .linksAwaited, .readWindowsAwaited, .slowReads, .fetchesAwaited, .sharedReplies,
        .turnsInterrupted, .withheld, .ownersUnreachable, .forwards, .forwardsGivenUp,
        .linksDropped, .refusedBehind, .refusedExpired, .refusedWithheld, .refusedMoved,
        .timeQuestions, .cutOffs, .splits, .replications, .emptiedDisks, .evictions,
        .framesOfSeveralKeys, .controlsStarved, .readsJoined, .forwardsSentAgain, .peersHeld,
        .commandsRunPaused, .connectionsReset, .copyMessages, .readLeases, .fetches,
        .fetchesRefused, .copiesKept, .copiesLent, .copyReads, .holderReads, .orders,
        .hotReads, .hotReadsOfCopies, .hotReadsOfRegions,
        .commandsQueued, .queuedRefused, .roundsSuspended, .recalls, .recallsSpared,
        .nearFetches, .nearReads, .knownMisses, .ownCopiesReleased, .copiesReleased,
        .copiesUnprofitable, .directoriesFull, .leasesWithheld, .nearCopiesExpired,
        .softAnswers, .lateAnswers, .oldValuesDeleted, .newValuesSpared, .fillsNotStored,
        .failedWritesOwed, .owedFlushesDone, .deletesLoaded,
        .slowReplies, .returnsAwaited, .owedDeletesDrilled,
        .abandonedValuesRefused, .abandonedValuesFollowed,
        .addressesClosed, .addressesReopened, .commandsAtReopened, .failovers, .droppedWritesRead,
        .commandsUnderBounds, .valuesHidden, .renewedValuesHidden,
        .majoritiesDiscarded, .majoritiesStopped,
        .clocksReadEarly, .connectionsCut, .binaryResponses, .touches, .oversizeValues, .uploads,
        .uploadsBuffered, .uploadsRedirected, .clientFlushes, .flushesAwaited,
        .fillsGranted, .fillsStored, .fillsRefused, .fillsReleased, .fillsHeldBack,
        .fillsAwaited, .fillsEnded,
        .plainReadsWaited, .readsAskedAgainHere, .readsAskedAgainElsewhere, .waitsEndedByRequests,
        .setsOvertaken, .addsOvertaken, .fillsOvertakenByFlushes, .ownDeletesSpared,
        .smallAddsSpared, .earlyRefreshes, .stampedesDrilled, .refreshesDrilled,
        .handOffsBegun, .handOffsSwitched, .handOffsEnded, .handOffsAborted, .coldBeginnings,
        .handOffsBegunAgain, .handOffMessages, .elementsApplied, .keysKept, .timesToLive,
        .leftEmpty, .drainsDone, .itemsAbandoned, .itemsKept, .itemsDelivered, .itemsSettled,
        .restartsWithItems, .clustersStopped, .memoryFilesReopened, .savedItemsLoaded,
        .savedItemsRepacked, .itemFilesRefused, .changesWhileLoading, .wrongHeirs, .flushesMissed,
        .flushFloods, .keptInMemoryServed, .keptOnDiskServed, .keptWhileAwayServed,
        .keptItemsDemanded, .olderLinks, .upgrades,
        .successorsStarted, .successorsLate, .restartsUnsupported, .restartsUnnoticed,
        .killsInRestarts, .commandsPassedOn, .deletesInherited,
        .lateTables, .weightsChanged, .linksStalled, .stragglers, .killsInHandOffs,
        .lockGrants, .lockWaits, .lockRenewals, .locksForsaken, .lockRetries, .locksRefused,
        .fencedWrites, .lateWritesRefused, .leasesOutlived,
        .locksRenewedLate, .readsAtLaggingLeaders, .evictedItemsDeleted, .handOffsStalled,

    ]

    /// The events that runs with the fast failover must meet.
    public static let failover: [CoverageEvent] = [
        .witnessesListed, .earlyRemovals, .failoversTimed, .wrongAccusations, .stallsOutlasted,
        .quickReturns, .itemsRestored,
    ]

    /// The events that runs with guests must meet.
    public static let guests: [CoverageEvent] = [
        .guestsStarted, .guestsCloned, .guestsKilled, .guestsStopped, .guestsPaused,
        .guestLinksLost, .guestCopies, .guestsInterrupted, .tunnelsOpened, .prefixRecalls,
        .longOutages, .guestEpochs, .valuesHiddenAtGuests,
    ]
}
