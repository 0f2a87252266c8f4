// Reads an earlier benchmark's report. The user chooses the file, so its content may be invalid.
import LoadGenerator

extension BenchJSON {
    private struct Head: Decodable {
        let kind: String
    }

    private struct Report: Decodable {
        let machine: MachineDescription
        let scenario: String
        let startedUnixS: Int64
        let runs: [RunResult]
    }

    /// Reads a report that ``json`` wrote; `name` is used in errors.
    static func report(from bytes: [UInt8], name: String) throws(ConsoleError) -> BenchReport {
        do throws(JSONProblem) {
            guard try Head(json: bytes).kind == kind else {
                throw JSONProblem("it is not a benchmark report")
            }
            try checkVersion(of: bytes)
            let read = try Report(json: bytes)
            var report = BenchReport(
                scenario: read.scenario, settings: settings(in: bytes),
                startedUnixSeconds: read.startedUnixS, machine: read.machine)
            report.runs = read.runs
            return report
        } catch {
            throw .unreadableReport(file: name, reason: "\(error)")
        }
    }

    /// Returns the settings in file order, which the JSON decoder does not preserve.
    private static func settings(in json: [UInt8]) -> [(name: String, value: String)] {
        let member = jsonParts(of: json[...]).first { part in
            part.drop { $0 <= 0x20 }.starts(with: "\"settings\"".utf8)
        }
        return jsonParts(of: member ?? []).compactMap { setting in
            let pair = try? [String: String](json: Array("{".utf8) + setting + "}".utf8)
            return pair?.first.map { ($0.key, $0.value) }
        }
    }
}
