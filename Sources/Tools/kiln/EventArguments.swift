import ArgumentParser
import Console
import Glibc
import NodeControl

/// An event kind, as in `--kind member`.
struct EventKind: ExpressibleByArgument {
    let word: String

    init?(argument: String) {
        guard EventFilter.allKinds.contains(argument) else { return nil }
        word = argument
    }

    static var allValueStrings: [String] { EventFilter.allKinds }
}

/// A time in the past, as in `--since 2h`.
struct PastTime: ExpressibleByArgument {
    let unixSeconds: Int64

    init?(argument: String) {
        guard let moment = DateText.read(argument, now: Int64(time(nil))) else { return nil }
        unixSeconds = moment
    }
}
