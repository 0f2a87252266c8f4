import ArgumentParser
import CacheNode
import NodeControl
import Placement
import NodeTransport

/// The options that let items survive a restart, or outgrow the memory.
struct SurvivalOptions: ParsableArguments {
    @Option(
        name: [.customShort("e"), .customLong("memory-file")],
        help: ArgumentHelp(
            "Keep items in this file so that they survive a restart. Use a file in RAM, such as"
                + " /dev/shm/kiln, or the word systemd to let systemd hold the memory.",
            valueName: "path"))
    var memoryFile: String?

    @Option(
        help: ArgumentHelp(
            "Save items to this file on a graceful stop, hottest first. The next start loads"
                + " them and removes the file.", valueName: "path"))
    var saveTo: String?

    @Option(
        help: ArgumentHelp(
            "Time limit for saving items; those not written by then are lost."
                + " (default: 10, plus 1 for each 50 MiB of -m)",
            valueName: "seconds"))
    var saveTimeout: Int?

    @Flag(
        help: ArgumentHelp(
            "Expect a stopped node back: it keeps its vote unless another node can take it, so any"
                + " majority can start the cluster again. For fixed machines; set it on all nodes.")
    )
    var keepVote = false

    @Option(
        help: ArgumentHelp(
            "What happens to older items after an address was down. auto: it comes back empty for"
                + " its own clients; forget: they are also discarded for all others; keep: nothing."
                + " A cluster takes it when it is created; `kiln after-outage` changes it."
                + " (default: auto, or keep for a standalone node with --save-to)",
            valueName: "items"))
    var afterOutage: AfterOutage?

    @Option(
        help: ArgumentHelp(
            "How soon a lost node is replaced. fast: after about 0.7 s, if three voters run;"
                + " patient: after 2 to 3 s. Applies when the cluster is created;"
                + " `kiln failover` changes it. (default: fast)",
            valueName: "timing"))
    var failover: FailoverTiming?

    @Option(
        name: .customLong("backup"),
        help: ArgumentHelp(
            "Keep the keys with this percent-encoded prefix through the loss of one machine. May"
                + " be repeated up to 16 times. A cluster takes it when it is created;"
                + " `kiln backup` changes it.", valueName: "prefix*"))
    var backups: [BackupPattern] = []

    @Option(
        help: ArgumentHelp(
            "Back up the sessions of common frameworks once they appear, unless their clients have"
                + " a server list. Set it on all nodes. (default: on)",
            valueName: "mode"))
    var autoBackup: AutoBackup?

    @Option(
        help: ArgumentHelp(
            "Backed-up items are not evicted while they take less than this percentage of -m, from"
                + " 0 through 50. Other items use what they leave. (default: 50)",
            valueName: "percent"))
    var backupReserve: Int?

    @Option(
        help: ArgumentHelp(
            "Write evicted values of up to 8 MiB to this file on an SSD, and serve them"
                + " from there. The size ends in m, g or t: /var/lib/kiln/flash:500g.",
            valueName: "path:size"))
    var flash: FlashSettings?

    @Option(
        help: ArgumentHelp(
            "Size of the smallest value that goes to flash, in bytes. (default: 512)",
            valueName: "bytes"))
    var flashMinSize: Int?

    func validate() throws {
        if let memoryFile, memoryFile != "systemd", memoryFile.lowercased() == "systemd" {
            throw ValidationError("--memory-file: write systemd in lower case, or ./\(memoryFile)")
        }
        if let path = flash?.path, [memoryFile, saveTo].contains(path) {
            throw ValidationError("--flash needs a file of its own, but \(path) is given twice")
        }
        if let flashMinSize, case let range = FlashSettings.minSizeRange,
            !range.contains(flashMinSize)
        {
            throw ValidationError(
                "--flash-min-size must be from \(range.lowerBound) through \(range.upperBound)")
        }
        if let backupReserve, case let range = ResilienceSettings.backupReserveRange,
            !range.contains(backupReserve)
        {
            throw ValidationError(
                "--backup-reserve must be a percentage from 0 through \(range.upperBound)")
        }
        guard backups.count <= BackupList.limit else {
            throw ValidationError(
                "--backup is given \(backups.count) times; the limit is \(BackupList.limit)")
        }
    }

    /// Applies the options; the node's cluster options must be set already.
    func apply(to node: inout NodeConfiguration) throws {
        guard backups.isEmpty || node.cluster != nil else {
            throw ValidationError("--backup needs a cluster: add --join or --bootstrap-expect")
        }
        guard !keepVote || node.cluster != nil else {
            throw ValidationError("--keep-vote needs a cluster: add --join or --bootstrap-expect")
        }
        node.cluster?.resilience.keepsVote = keepVote
        if let failover {
            guard node.cluster != nil else {
                throw ValidationError(
                    "--failover needs a cluster: add --join or --bootstrap-expect")
            }
            node.cluster?.foundingOptions.append(.failover(isFast: failover == .fast))
        }
        node.cluster?.ring.failsOverFast = failover != .patient
        if let backupReserve { node.cluster?.resilience.backupReservePercent = backupReserve }
        node.cluster?.resilience.backsUpSessions = autoBackup != .off
        node.memoryFile = memoryFile
        node.saveFile = saveTo
        guard flash == nil || node.evicts else {
            throw ValidationError("--flash takes evicted values, so it cannot be used with -M")
        }
        node.flash = flash
        node.saveTimeoutSeconds = saveTimeout
        node.afterOutage = afterOutage
        node.cluster?.ring.afterOutage = afterOutage ?? .auto
        node.cluster?.choosesAfterOutage = afterOutage != nil
        node.cluster?.ring.backups = BackupList(backups.map(\.prefix))
    }
}

/// The values of `--auto-backup`.
enum AutoBackup: String, CaseIterable, ExpressibleByArgument {
    case on, off
}

extension FlashSettings: RuledArgument {
    static var rule: String {
        "it must be a path and a size of 16m or more, in m, g or t, such as /ssd/kiln:500g"
    }
}
