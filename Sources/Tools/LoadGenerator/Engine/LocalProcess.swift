// Finds a server's process on this machine by its port.
import Glibc
import Platform

/// Finds servers among the processes of this machine.
enum LocalProcess {
    /// Returns the processes that listen on TCP `port`, among those visible to this user.
    static func identifiers(listeningOn port: Int) -> [Int32] {
        let sockets = ["/proc/net/tcp", "/proc/net/tcp6"].flatMap { path in
            listeningSockets(in: readSmallFile(path) ?? "", port: port)
        }
        guard !sockets.isEmpty else { return [] }
        let targets = sockets.map { "socket:[\($0)]" }
        return names(inFolder: "/proc").compactMap { Int32($0) }.filter { process in
            let folder = "/proc/\(process)/fd"
            return names(inFolder: folder).contains { name in
                link("\(folder)/\(name)").map(targets.contains) ?? false
            }
        }.sorted()
    }

    /// Returns the inodes of the sockets that listen on `port`, given the contents of
    /// /proc/net/tcp.
    ///
    /// Counting from 0, column 1 is the local address and port, column 3 is the state (0A means
    /// listening), and column 9 is the inode. See proc(5).
    static func listeningSockets(in text: String, port: Int) -> [String] {
        text.split(separator: "\n").dropFirst().compactMap { line in
            let words = line.split(separator: " ")
            guard words.count > 9, words[3] == "0A",
                let ending = words[1].split(separator: ":").last, Int(ending, radix: 16) == port
            else { return nil }
            return String(words[9])
        }
    }

    /// Returns the target of a symbolic link.
    private static func link(_ path: String) -> String? {
        var buffer = [CChar](repeating: 0, count: 64)
        let count = readlink(path, &buffer, buffer.count)
        guard count > 0 else { return nil }
        return String(decoding: buffer[..<count].map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
