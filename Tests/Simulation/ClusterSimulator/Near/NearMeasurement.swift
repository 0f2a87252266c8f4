// Prints the messages per operation and the waits of writes for fleets of near nodes.

/// The table of `kiln-simulate --protocol near --measure`.
enum NearMeasurement {
    private static let operationsPerMachine = 8_000
    private static let workloads: [(writes: NearFleet.Writes, permille: Int)] = [
        (.otherKeys, 50), (.sessions, 50), (.sameKeys, 1), (.sameKeys, 10), (.sameKeys, 50),
        (.sameKeys, 500),
    ]

    /// Runs every workload once for each number of near nodes.
    static func run(seed: UInt64, sizes: [Int], _ say: (String) -> Void) {
        say(
            "\(NearFleet.keyCount) keys, Zipf 0.99, \(operationsPerMachine) operations on each"
                + " machine, of which the second half is counted")
        say(
            "| near nodes | writes | written keys | local reads | messages per operation"
                + " | writes that wait | invalidations per write | median wait | 99th percentile |")
        say("|---|---|---|---|---|---|---|---|---|")
        for machines in sizes {
            for (writes, permille) in workloads {
                let start =
                    "| \(machines) | \(decimal(Double(permille) / 10, 1)) % | \(writes.rawValue)"
                do throws(Finding) {
                    let result = try NearFleet.run(
                        machines: machines, operations: operationsPerMachine, writes,
                        permille: permille, seed: seed)
                    say("\(start) | \(columns(result).joined(separator: " | ")) |")
                } catch { preconditionFailure("\(error.property): \(error.detail)") }
            }
        }
    }

    private static func columns(_ result: NearFleet.Result) -> [String] {
        let (waits, writes) = (result.waits.sorted(), Double(max(1, result.writes)))
        func wait(percent: Int) -> String {
            waits.isEmpty
                ? "" : "\(decimal(Double(waits[waits.count * percent / 100]) / 1e6, 2)) ms"
        }
        return [
            "\(decimal(result.localShare * 100, 1)) %", decimal(result.messagesPerOperation, 2),
            "\(decimal(Double(waits.count) / writes * 100, 1)) %",
            decimal(Double(result.invalidations) / writes, 2), wait(percent: 50), wait(percent: 99),
        ]
    }

    private static func decimal(_ value: Double, _ digits: Int) -> String {
        let scale = digits == 1 ? 10 : 100
        let whole = Int((value * Double(scale)).rounded())
        return "\(whole / scale).\(String(whole % scale + scale).dropFirst())"
    }
}
