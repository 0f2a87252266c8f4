// Data about processes and the machine from /proc.
import Glibc
import Platform

/// Returns the names in a folder, without `.` and `..`; none if it can't be read.
public func names(inFolder path: String) -> [String] {
    guard let directory = opendir(path) else { return [] }
    defer { closedir(directory) }
    var names: [String] = []
    while let entry = readdir(directory) {
        let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
            String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
        }
        if name != ".", name != ".." { names.append(name) }
    }
    return names
}

/// The CPU time of the threads of local processes at one moment.
struct ProcessorTime: Equatable {
    /// The CPU time of each thread since its start, in nanoseconds.
    private var threads: [Int32: Int64] = [:]

    /// Reads the CPU time of every thread of `processes`, or returns nil if no thread's time is
    /// readable.
    init?(ofProcesses processes: [Int32]) {
        for process in processes {
            let folder = "/proc/\(process)/task"
            for name in names(inFolder: folder) {
                guard let thread = Int32(name),
                    let text = readSmallFile("\(folder)/\(name)/schedstat"),
                    let word = text.split(separator: " ").first, let value = Int64(word)
                else { continue }
                threads[thread] = value
            }
        }
        if threads.isEmpty { return nil }
    }

    /// Creates a value for tests.
    init(_ threads: [Int32: Int64]) {
        self.threads = threads
    }

    /// Returns the time used since `start` by all threads, and by the busiest one, in seconds.
    ///
    /// Threads that have ended meanwhile are ignored; those that have started count in full.
    func used(since start: ProcessorTime) -> (all: Double, busiest: Double) {
        var (sum, busiest) = (Int64(0), Int64(0))
        for (thread, time) in threads {
            let used = max(time - (start.threads[thread] ?? 0), 0)
            sum += used
            busiest = max(busiest, used)
        }
        return (Double(sum) / 1e9, Double(busiest) / 1e9)
    }
}

extension MachineDescription {
    /// Describes the machine that this process runs on.
    static func current() -> MachineDescription {
        var machine = MachineDescription()
        machine.processor =
            value("model name", in: readSmallFile("/proc/cpuinfo") ?? "") ?? "unknown"
        machine.processors = Int(sysconf(Int32(_SC_NPROCESSORS_ONLN)))
        let memory = value("MemTotal", in: readSmallFile("/proc/meminfo") ?? "") ?? ""
        machine.memoryBytes = (UInt64(memory.prefix { $0.isNumber }) ?? 0) << 10
        let release = readSmallFile("/proc/sys/kernel/osrelease") ?? "unknown"
        machine.kernel = "Linux " + release.prefix { $0 != "\n" }
        return machine
    }

    /// Returns the value after `name` and a colon in the lines of a /proc file.
    private static func value(_ name: String, in text: String) -> String? {
        for line in text.split(separator: "\n") where line.hasPrefix(name) {
            guard let colon = line.firstIndex(of: ":") else { continue }
            return String(line[line.index(after: colon)...].drop { $0 == " " || $0 == "\t" })
        }
        return nil
    }
}
