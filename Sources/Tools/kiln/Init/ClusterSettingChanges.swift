/// The commands that give a running cluster the settings that its founders' files now have.
struct ClusterSettingChanges {
    private var commands: [String] = []
    /// The changed options that no command can change.
    private var fixed: [String] = []

    /// The values that a cluster has if its founders set none.
    private static let defaults = [
        "after-outage": "auto", "follow": "on", "failover": "fast",
    ]

    init(from old: [Setting], to new: [Setting]) {
        for change in new.changes(from: old) where change.name != "backup" {
            if let usual = Self.defaults[change.name] {
                commands.append(
                    "kiln \(change.name) \(change.value.isEmpty ? usual : change.value)")
            } else if change.name != "bootstrap-expect" {
                fixed.append(change.name)
            }
        }
        let (before, after) = (Self.prefixes(in: old), Self.prefixes(in: new))
        // Removing comes first, because the list has a limit.
        backUp(before.filter { !after.contains($0) }, with: ["--remove"])
        backUp(after.filter { !before.contains($0) }, with: after.contains("*") ? ["--force"] : [])
    }

    /// The instructions; empty if nothing has changed.
    var lines: [String] {
        let head =
            "A running cluster keeps its own settings. To change them, load admin/env and run:"
        return (commands.isEmpty ? [] : [head] + commands.map { "  \($0)" })
            + fixed.map { "\($0) applies only when a cluster is created, and cannot be changed." }
    }

    private static func prefixes(in settings: [Setting]) -> [String] {
        settings.values(of: "backup").flatMap { $0.split(whereSeparator: \.isWhitespace) }
            .map(String.init)
    }

    private mutating func backUp(_ patterns: [String], with flags: [String]) {
        guard !patterns.isEmpty else { return }
        let encoded = patterns.contains { $0.contains("%") } ? ["--encoded"] : []
        let words = ["kiln", "backup"] + flags + encoded + patterns.map(NextSteps.quoted)
        commands.append(words.joined(separator: " "))
    }
}
