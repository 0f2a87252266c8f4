import Glibc
import LoadGenerator
import Platform

/// Finds the descendants of a process by reading /proc.
enum ProcessTree {
    /// Returns all running descendants of `process`, except for `strangers` and their descendants.
    static func descendants(of process: pid_t, without strangers: [pid_t] = []) -> [pid_t] {
        var children: [pid_t: [pid_t]] = [:]
        for id in names(inFolder: "/proc").compactMap({ pid_t($0) }) where !strangers.contains(id) {
            if let parent = parent(of: id) { children[parent, default: []].append(id) }
        }
        var found = children[process] ?? []
        var next = 0
        while next < found.count {
            found += children[found[next]] ?? []
            next += 1
        }
        return found
    }

    private static func parent(of process: pid_t) -> pid_t? {
        // The format is `pid (name) state ppid`. Search for the last `)`, because the name may
        // contain any character.
        guard let text = readSmallFile("/proc/\(process)/stat"), let end = text.lastIndex(of: ")")
        else { return nil }
        let words = text[end...].split(separator: " ")
        return words.count > 2 ? pid_t(words[2]) : nil
    }
}
