/// A line of a settings file that `kiln init` writes.
struct Setting {
    let name: String
    /// The value; if it is empty, the setting removes an earlier one of its name.
    let value: String
    /// The number of the line in the file that it was read from, or 0.
    var line = 0
    var comment: String?

    init(_ name: String, _ value: String, line: Int = 0, comment: String? = nil) {
        (self.name, self.value, self.line, self.comment) = (name, value, line, comment)
    }

    /// The line that ``ConfigurationFile`` reads as this setting.
    var text: String {
        let needsQuotes = value.contains("#") || value.first.map("\"'".contains) == true
        let mark = !needsQuotes ? "" : value.contains("\"") ? "'" : "\""
        let written = value.isEmpty ? "\(name) =" : "\(name) = \(mark)\(value)\(mark)"
        return written + (comment.map { "    # \($0)" } ?? "")
    }
}

extension [Setting] {
    /// Reads the lines of a settings file, without checking their names or values.
    init(_ file: ConfigurationFile) throws(InitError) {
        if let problem = file.problems.first { throw InitError(problem) }
        self = file.entries.map { Setting($0.name, $0.value, line: $0.line) }
    }

    /// Checks each name and value by itself; an error names the line of the file at `path`.
    func check(path: String) throws(InitError) {
        var file = ConfigurationFile(path: path, lines: [])
        file.entries = filter { !$0.value.isEmpty }.map {
            ConfigurationFile.Entry(line: $0.line, name: $0.name, value: $0.value)
        }
        if let problem = ServeSettings(file: file).problems.first { throw InitError(problem) }
    }

    /// The equivalent command line of checked settings.
    var arguments: [String] {
        flatMap { setting -> [String] in
            let option = ServeOption.all.first { $0.name == setting.name }
            return option.map { ServeSettings.arguments(of: $0, value: setting.value) } ?? []
        }
    }

    /// Returns the values that the lines with this name have.
    func values(of name: String) -> [String] { filter { $0.name == name }.map(\.value) }

    /// Returns these settings, with `others` in the place of those that have the same names.
    func overridden(by others: [Setting]) -> [Setting] {
        var (result, rest) = ([Setting](), others)
        for setting in self {
            if others.values(of: setting.name).isEmpty { result.append(setting) }
            result += rest.filter { $0.name == setting.name }
            rest.removeAll { $0.name == setting.name }
        }
        return (result + rest).filter { !$0.value.isEmpty }
    }

    /// Returns the settings that turn `base` into these, if they override it.
    func changes(from base: [Setting]) -> [Setting] {
        let removed = base.indices.filter { index in
            values(of: base[index].name).isEmpty
                && !base[..<index].contains { $0.name == base[index].name }
        }
        return filter { values(of: $0.name) != base.values(of: $0.name) }
            + removed.map { Setting(base[$0].name, "") }
    }
}
