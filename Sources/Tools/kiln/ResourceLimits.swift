import CacheNode
import Glibc
import LoadGenerator
import Platform

/// The CPUs and memory that this process may use.
///
/// A container or a systemd unit can set lower limits than the machine has, through CPU affinity
/// and control groups (version 1 or 2).
struct ResourceLimits: Equatable {
    let machineCores: Int
    let machineBytes: Int
    /// The number of usable cores; a fractional CPU quota is rounded up.
    private(set) var cores: Int
    /// The memory that this process may use, in bytes.
    private(set) var bytes: Int

    /// The current CPU and memory limits of this process.
    static var current: ResourceLimits {
        ResourceLimits(
            machineCores: sysconf(Int32(_SC_NPROCESSORS_ONLN)),
            machineBytes: sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE)),
            read: { readSmallFile($0) })
    }

    /// Reads the limits with `read`, which returns a file's text, or nil if the file is missing.
    init(machineCores: Int, machineBytes: Int, read: (String) -> String?) {
        self.machineCores = machineCores
        self.machineBytes = machineBytes
        func numbers(_ path: String) -> [Int] {
            // "max" and -1 mean that there is no limit.
            (read(path) ?? "").split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
                .filter { $0 > 0 }
        }
        let groups = ControlGroups(
            membership: read("/proc/self/cgroup") ?? "", mounts: read("/proc/self/mountinfo") ?? "")
        let memory = groups.folders(of: "memory").flatMap {
            numbers("\($0)/memory.max") + numbers("\($0)/memory.high")
                + numbers("\($0)/memory.limit_in_bytes")
        }
        bytes = memory.reduce(machineBytes, min)
        let quotas = groups.folders(of: "cpu").flatMap {
            [
                numbers("\($0)/cpu.max"),
                numbers("\($0)/cpu.cfs_quota_us") + numbers("\($0)/cpu.cfs_period_us"),
            ]
        }
        let allowed = Self.allowedCores(status: read("/proc/self/status") ?? "") ?? machineCores
        cores = quotas.filter { $0.count == 2 }.map { ($0[0] - 1) / $0[1] + 1 }
            .reduce(min(machineCores, allowed), min)
    }

    /// Returns a warning for each setting that asks for more than this process may use.
    func warnings(for node: NodeConfiguration) -> [String] {
        var warnings: [String] = []
        // Warn even if the two sizes are equal, because the process needs memory for more than its
        // items.
        if node.memoryLimitBytes >= bytes {
            let owner = bytes < machineBytes ? "container or service may use" : "machine has"
            warnings.append(
                "-m \(node.memoryLimitBytes >> 20) is too large: this \(owner) \(bytes >> 20) MiB,"
                    + " so the node may be killed or stall when the cache fills; lower -m")
        }
        if node.threads > cores, cores < machineCores {
            warnings.append(
                "-t \(node.threads) is too large: this process may use only \(cores) of the"
                    + " machine's \(machineCores) cores, so requests may stall; lower -t")
        }
        return warnings
    }

    /// Counts the CPUs in a line such as `Cpus_allowed_list: 0-3,8`; nil if there is no such line.
    private static func allowedCores(status: String) -> Int? {
        let line = status.split(separator: "\n").first { $0.hasPrefix("Cpus_allowed_list:") }
        let ranges = line?.split(whereSeparator: \.isWhitespace).last?.split(separator: ",") ?? []
        let count = ranges.reduce(0) { count, range in
            let ends = range.split(separator: "-").compactMap { Int($0) }
            guard let first = ends.first, let last = ends.last else { return count }
            return count + last - first + 1
        }
        return count > 0 ? count : nil
    }
}

/// Finds the folders of a process's control groups; see cgroups(7).
private struct ControlGroups {
    /// The text of /proc/self/cgroup: `ID:CONTROLLERS:PATH`, with no controllers for version 2.
    let membership: String
    /// The text of /proc/self/mountinfo; see proc(5).
    let mounts: String

    /// Returns the directories of the process's control group and its visible ancestors, because an
    /// ancestor's limits also apply.
    func folders(of controller: Substring) -> [String] {
        membership.split(separator: "\n").flatMap { line -> [String] in
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3,
                fields[1].isEmpty || fields[1].split(separator: ",").contains(controller)
            else { return [] }
            return folders(ofGroup: fields[2], controller: fields[1].isEmpty ? nil : controller)
        }
    }

    /// Returns the directories of one control group and its ancestors; `controller` is nil for
    /// cgroup v2.
    private func folders(ofGroup path: Substring, controller: Substring?) -> [String] {
        let group = path.split(separator: "/")
        for line in mounts.split(separator: "\n") {
            let fields = line.split(separator: " ")
            guard fields.count >= 10 else { continue }
            let (type, options) = (fields[fields.count - 3], fields[fields.count - 1])
            let isHierarchy =
                controller.map { type == "cgroup" && options.split(separator: ",").contains($0) }
                ?? (type == "cgroup2")
            // A container may have only its own part of the hierarchy mounted.
            let root = fields[3].split(separator: "/")
            guard isHierarchy, group.starts(with: root) else { continue }
            return (root.count...group.count).map {
                ([fields[4]] + group[root.count..<$0]).joined(separator: "/")
            }
        }
        return []
    }
}
