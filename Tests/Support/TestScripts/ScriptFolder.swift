// Scripted tests: each script lists the inputs of a state machine and its exact effects.

public import Foundation

/// The subject of a script: it takes lines of input and records its effects.
public protocol Scripted {
    /// Creates the initial state.
    init() throws
    /// Takes one line of the script.
    mutating func input(_ line: String) throws
    /// Returns the effects since the last call, one per line.
    mutating func takeEffects() -> [String]
}

/// The scripts that belong to a test.
///
/// Each file is a sequence of blocks: inputs, a line `----`, and the effects. `UPDATE_SCENARIOS=1`
/// regenerates the effects; review the diff before committing it.
public struct ScriptFolder: Sendable {
    /// The folder of the scripts.
    public let location: URL
    /// Their files' names, in order.
    public let names: [String]

    /// The folder Scenarios beside the source file `path`.
    public init(beside path: StaticString) {
        location = URL(filePath: "\(path)").deletingLastPathComponent()
            .appending(path: "Scenarios")
        let files = try? FileManager.default.contentsOfDirectory(atPath: location.path)
        names = (files ?? []).filter { $0.hasSuffix(".txt") }.sorted()
    }

    /// Runs a script and returns its stored text and the text with the actual effects.
    public func play(
        _ name: String, on type: (some Scripted).Type
    ) throws -> (written: String, played: String) {
        let file = location.appending(path: name)
        let written = try String(contentsOf: file, encoding: .utf8)
        let played = try Self.played(written, on: type)
        guard ProcessInfo.processInfo.environment["UPDATE_SCENARIOS"] != nil else {
            return (written, played)
        }
        try played.write(to: file, atomically: true, encoding: .utf8)
        return (played, played)
    }

    /// The script with the effects that its inputs have now.
    private static func played(_ script: String, on type: (some Scripted).Type) throws -> String {
        var scenario = try type.init()
        var output: [String] = []
        var isReadingEffects = false
        for line in script.split(separator: "\n", omittingEmptySubsequences: false) {
            if line == "----" {
                isReadingEffects = true
                output.append("----")
                output += scenario.takeEffects()
            } else if line.isEmpty || line.hasPrefix("#") {
                isReadingEffects = false
                output.append(String(line))
            } else if !isReadingEffects {
                try scenario.input(String(line))
                output.append(String(line))
            }
        }
        return output.joined(separator: "\n")
    }
}
