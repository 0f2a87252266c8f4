import Primitives
import ArgumentParser
import CacheNode
import Console
import Glibc
import Logging
import Synchronization

/// The format of log lines.
enum LogFormat: String, ExpressibleByArgument, CaseIterable {
    case text
    case json

    /// The default: text on a terminal, otherwise JSON.
    static var automatic: LogFormat { isatty(STDERR_FILENO) == 1 ? .text : .json }
}

/// A node's log on standard error, as text for people or as JSON for programs.
struct NodeLog: LogHandler {
    var metadata: Logger.Metadata = [:]
    let format: LogFormat
    /// The verbosity of memcached's `-v`, `-vv` and `-vvv`, which may change while the node runs.
    let verbosity: LogVerbosity
    /// A level set on this logger, which overrides `verbosity`.
    private var ownLevel: Logger.Level?

    /// Creates a log; the default `format` is text on a terminal and JSON otherwise.
    init(verbosity: LogVerbosity, format: LogFormat?) {
        self.verbosity = verbosity
        self.format = format ?? .automatic
    }

    var logLevel: Logger.Level {
        get {
            if let ownLevel { return ownLevel }
            return switch verbosity.value {
            case ...1: .info
            case 2: .debug
            default: .trace
            }
        }
        set { ownLevel = newValue }
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        let details = metadata.merging(event.metadata ?? [:]) { $1 }
        let text = line("\(event.message)", level: event.level, details: details, at: now)
        Self.lost.withLock { lost in
            guard Self.isWritable else { return lost += 1 }
            if lost > 0 {
                printError(
                    line(
                        "log lines were dropped because the reader was too slow", level: .warning,
                        details: ["count": "\(lost)"], at: now))
                lost = 0
            }
            printError(text)
        }
    }

    /// The number of log lines dropped since the last successful write.
    private static let lost = Mutex(0)

    /// True if standard error is writable without blocking.
    ///
    /// Event loops and the control thread must not block on a stalled reader, such as a suspended
    /// terminal or a hung log collector.
    private static var isWritable: Bool {
        var log = pollfd(fd: STDERR_FILENO, events: Int16(POLLOUT), revents: 0)
        return poll(&log, 1, 0) == 1
    }

    /// Formats a log line, without the newline.
    ///
    /// The metadata is sorted by key, so that identical events produce identical lines.
    func line(
        _ message: String, level: Logger.Level, details: Logger.Metadata, at time: timespec
    ) -> String {
        let sorted = details.sorted { $0.key < $1.key }.map { ($0.key, "\($0.value)") }
        guard format == .text else {
            let members = [
                ("time", Self.text(time)), ("level", level.rawValue), ("message", message),
            ]
            return JSONText.object((members + sorted).map { ($0, .string($1)) }).description
        }
        // Escape control characters, because the text may contain client input and is shown on a
        // terminal.
        let pairs = sorted.map { " \($0)=\(printable($1))" }.joined()
        return "\(Self.text(time)) \(level): \(printable(message))\(pairs)"
    }

    /// Returns the time in UTC, to the millisecond (RFC 3339).
    static func text(_ time: timespec) -> String {
        var seconds = time.tv_sec
        var parts = tm()
        gmtime_r(&seconds, &parts)
        func padded(_ number: some BinaryInteger, _ width: Int) -> String {
            let digits = String(number)
            return String(repeating: "0", count: max(width - digits.count, 0)) + digits
        }
        let date = [padded(parts.tm_year + 1900, 4), padded(parts.tm_mon + 1, 2)]
        let clock = [parts.tm_hour, parts.tm_min, parts.tm_sec].map { padded($0, 2) }
        let milliseconds = padded(time.tv_nsec / 1_000_000, 3)
        return (date + [padded(parts.tm_mday, 2)]).joined(separator: "-")
            + "T\(clock.joined(separator: ":")).\(milliseconds)Z"
    }
}
