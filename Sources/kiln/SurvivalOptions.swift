import ArgumentParser
import CacheNode

/// The options that let items survive a restart.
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
            "Time limit for saving items; those not written by then are lost. (default: 10)",
            valueName: "seconds"))
    var saveTimeout: Int?

    func apply(to node: inout NodeConfiguration) {
        node.memoryFile = memoryFile
        node.saveFile = saveTo
        if let saveTimeout { node.saveSeconds = saveTimeout }
    }
}
