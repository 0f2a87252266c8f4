import Console
import Glibc
import MigrationRules

/// Prints results and milestones to standard output, and progress and warnings to standard error.
final class Display {
    /// The seconds between two updates of the progress line on a terminal.
    private static let terminalSeconds = 0.2
    /// The seconds between two status lines in a file, or in JSON.
    private static let lineSeconds = 5.0
    private static let barWidth = 24

    private let settings: MigrationSettings
    private let isTerminal = isatty(STDERR_FILENO) == 1
    private var showsProgress = false
    private var hasSaidReady = false
    private var phase = MigrationStatus.Phase.starting
    private var progressAt = 0.0
    private var lineAt = 0.0
    private var notes: Set<String> = []
    private var omitted = Ledger.Counts().omitted

    init(_ settings: MigrationSettings) { self.settings = settings }

    /// Prints a warning.
    func note(_ text: String) {
        clearProgress()
        Self.printError("kiln: \(text)\n")
    }

    /// Prints a warning, unless it has been printed since ``resetNotes()``.
    func noteOnce(_ text: String) {
        if notes.insert(text).inserted { note(text) }
    }

    /// Says how many items a finished pass has deleted, if any.
    func report(_ pass: PassProgress, isLast: Bool) {
        let (source, target) = (settings.source.name, settings.source.other.name)
        let name = isLast ? "the last pass" : "a pass"
        if pass.deleted > 0 {
            // An item that was written during the dump can be deleted without being listed.
            let items = max(pass.deleted, pass.targetItems)
            note("\(name) deleted \(pass.deleted) of \(items) items in \(target) as possibly stale")
        }
        if pass.deletedOnSource > 0 {
            note(
                "\(name) deleted \(pass.deletedOnSource) of \(pass.sourceItems) items in \(source)"
                    + " as possibly stale")
        }
    }

    func resetNotes() { notes = [] }

    func clearProgress() {
        if showsProgress { Self.printError(ProgressLine.erased) }
        showsProgress = false
    }

    /// Shows the status if its phase has changed or an update is due.
    func update(_ status: MigrationStatus) throws(MigrationError) {
        if status.counts.omitted != omitted {
            omitted = status.counts.omitted
            for (reason, count) in status.omissions where count > 0 { reason.warning.map(noteOnce) }
        }
        let (time, previous) = (now(), phase)
        phase = status.phase
        if phase != previous && !settings.printsJSON, let text = milestone(status, after: previous)
        {
            try print(text + "\n")
        }
        if phase != previous || time >= lineAt {
            lineAt = time + Self.lineSeconds
            if settings.printsJSON && settings.mode == .follow { try print("\(status.json)\n") }
            if !isTerminal && !settings.printsJSON && (phase != .safe || previous != .safe) {
                Self.printError(progress(status) + "\n")
            }
        }
        guard isTerminal, time >= progressAt else { return }
        progressAt = time + Self.terminalSeconds
        // A line that wraps cannot be overwritten.
        var size = winsize()
        let hasSize = ioctl(STDERR_FILENO, UInt(TIOCGWINSZ), &size) == 0 && size.ws_col > 1
        let line = progress(status).prefix(hasSize ? Int(size.ws_col) - 1 : 79)
        Self.printError(ProgressLine.erased + line)
        showsProgress = true
    }

    /// Prints the final report.
    func finish(_ report: some Report) throws(MigrationError) {
        try print(
            settings.printsJSON ? "\(report.json)\n" : report.table(styled: Terminal.isStyled))
    }

    private func milestone(_ status: MigrationStatus, after previous: MigrationStatus.Phase)
        -> String?
    {
        let (source, target) = (status.source.name, status.source.other.name)
        switch status.phase {
        case .listing where previous == .starting && settings.mode == .follow:
            return "While this command runs, a write to either side deletes that key on the other,"
                + " and a flush of either side empties both."
        case .following where previous == .safe:
            return "A client has used \(source) again, so keep this command running."
        case .following where settings.mode == .follow && !hasSaidReady:
            hasSaidReady = true
            return "\(target) is ready: move the clients now, and keep this command running."
        case .safe:
            let open = status.clients.isEmpty ? "" : " Still connected: \(hosts(status))."
            return "It is safe to stop: \(source) has had no reads or writes for"
                + " \(Int(status.quietSeconds)) s, and \(target) holds no stale item.\(open)"
        case .done where status.commandsPerSecond > 0:
            return "The copy is verified, but memcached still has clients, and their later changes"
                + " will not reach Kiln."
        case .done: return "The copy is verified."
        default: return nil
        }
    }

    func progress(_ status: MigrationStatus) -> String {
        switch status.phase {
        case .listing: return "listing keys: \(status.listed)"
        case .copying:
            let all = max(1, status.listed, status.waiting)
            let share = Double(all - status.waiting) / Double(all)
            let filled = Int(share * Double(Self.barWidth))
            let bar = String(repeating: "#", count: filled)
            let rest = String(repeating: "-", count: Self.barWidth - filled)
            return "\(status.source == .kiln ? "comparing" : "copying") [\(bar)\(rest)]"
                + " \(percentage(share)), \(all - status.waiting) of \(all)"
        case .following:
            let use =
                status.commandsPerSecond > 0
                ? "\(status.commandsPerSecond)/s" : "idle \(Int(status.quietSeconds)) s"
            return "lag \(decimal(status.lag * 1_000, places: 0)) ms,"
                + " \(decimal(status.unloggedLag, places: 0)) s for incr and touch;"
                + " \(status.source.name): \(use)"
                + (status.clients.isEmpty ? "" : ", still used by \(hosts(status))")
        case .verifying: return "verifying every key"
        case .safe: return "safe to stop (Ctrl-C)"
        case .starting, .done, .reconnecting, .stopped: return status.phase.rawValue
        }
    }

    /// Returns the three most recently active clients.
    private func hosts(_ status: MigrationStatus) -> String {
        let names = status.clients.prefix(3).map { printable($0.host) }.joined(separator: ", ")
        return status.clients.count > 3 ? "\(names) and \(status.clients.count - 3) more" : names
    }

    private func print(_ text: String) throws(MigrationError) {
        clearProgress()
        do { try Terminal.write(text) } catch { throw .cannotPrint(error.description) }
    }

    private static func printError(_ text: String) {
        var text = text
        text.withUTF8 { _ = write(STDERR_FILENO, $0.baseAddress, $0.count) }
    }
}
