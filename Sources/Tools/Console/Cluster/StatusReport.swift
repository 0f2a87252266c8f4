// The screen of `kiln status`.
public import ToolClient
public import Primitives

/// A node's verdict on the cache, with a finding for each question.
public struct StatusReport: Report {
    private struct Answer: Decodable {
        struct Check: Decodable {
            let topic, level, finding, advice: String
            let command: String?
        }

        let level, verdict: String
        let checks: [Check]
    }

    /// The node's JSON reply.
    public let json: JSONText
    private let answer: Answer
    private let options: String

    /// Parses a node's answer; `options` are added to the commands that it advises.
    public init(_ reply: [UInt8], from server: ServerTarget, options: String) throws(ConsoleError) {
        json = .written(reply)
        answer = try Answer(json: reply, from: server)
        self.options = options
    }

    /// The exit code for monitoring: 0 without a problem, 1 for a warning, 2 if keys are not
    /// served.
    public var exitCode: Int32 { answer.level == "ok" ? 0 : answer.level == "warning" ? 1 : 2 }

    /// Returns the first warning about a topic, with its advice; nil if there is none.
    func warning(about topic: String) -> String? {
        answer.checks.first { $0.topic == topic && $0.level != "ok" }
            .map { "\($0.finding) \($0.advice)" }
    }

    /// The report as a monitoring plugin prints it: the verdict, and then a line for each problem.
    public var pluginOutput: String {
        let problems = answer.checks.filter { $0.level != "ok" }
        let details = problems.map { check in
            let command = check.command.map { " $ \($0)\(options)" } ?? ""
            return Self.pluginText("\(check.topic): \(check.finding) \(check.advice)\(command)")
                + "\n"
        }
        return Self.pluginText("KILN \(answer.level.uppercased()) - \(answer.verdict)")
            + " | problems=\(problems.count)\n" + details.joined()
    }

    /// Returns a monitoring plugin's output and exit code for a node that gave no verdict.
    ///
    /// A node that is down or overloaded is critical. Any other failure leaves its state unknown.
    public static func pluginResult(of error: ConsoleError) -> (output: String, code: Int32) {
        let (word, code): (String, Int32) = error.isFaultOfServer ? ("CRITICAL", 2) : ("UNKNOWN", 3)
        return (pluginText("KILN \(word) - \(error)") + "\n", code)
    }

    /// Escapes the bar, which begins a plugin's performance data.
    private static func pluginText(_ text: String) -> String {
        printable(text).map { $0 == "|" ? "%7C" : String($0) }.joined()
    }

    /// Breaks advice into lines that fit 100 columns beside the topics.
    private static func lines(of text: String) -> [String] {
        text.split(separator: " ").reduce(into: []) { lines, word in
            guard let last = lines.last, last.count + word.count < 86 else {
                return lines.append(String(word))
            }
            lines[lines.count - 1] += " " + word
        }
    }

    /// Returns the verdict, and then each finding with its advice.
    public func table(styled: Bool) -> String {
        let lines = answer.checks.flatMap { check -> [(name: String, value: String)] in
            let mark = check.level == "ok" ? " " : "!"
            let details =
                Self.lines(of: check.advice) + [check.command.map { "$ \($0)\(options)" } ?? ""]
            return [("\(mark) \(printable(check.topic))", printable(check.finding))]
                + details.filter { !$0.isEmpty }.map { ("", printable($0)) }
        }
        let verdict = printable("\(answer.level.uppercased()): \(answer.verdict)")
        return verdict + "\n\n" + aligned(lines, to: (lines.map(\.name.count).max() ?? 0) + 2)
    }
}
