// Reads text files from disk, with a permission check for files that hold secrets.
internal import Glibc

extension TextFile {
    /// Reads a file.
    ///
    /// - Parameters:
    ///   - path: A file, or a pipe, which is read to its end.
    ///   - limitBytes: The maximum size.
    ///   - isSecret: True to reject a file that other users can read.
    /// - Throws: ``TextProblem`` if the file cannot be read or decoded.
    public init(
        path: String, limitBytes: Int, isSecret: Bool = false
    ) throws(TextProblem) {
        func read() throws(TextProblem) -> [UInt8] {
            try Self.contents(of: path, limitBytes: limitBytes, isSecret: isSecret)
        }
        let cached = try Self.cache?.contents(of: path, read: read)
        if let cached { try self.init(cached) } else { try self.init(read()) }
    }

    /// Returns true if the file exists and is readable by users other than the one running the
    /// node.
    public static func isOpenToOthers(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && !isPrivate(status)
    }

    /// Returns the bytes of a file, whether or not they are text.
    public static func contents(
        of path: String, limitBytes: Int, isSecret: Bool = false
    ) throws(TextProblem) -> [UInt8] {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            throw TextProblem("it cannot be opened", refusal: systemText(errno))
        }
        defer { close(descriptor) }
        if isSecret {
            var status = stat()
            guard fstat(descriptor, &status) == 0, isPrivate(status) else {
                throw TextProblem(reason: "other users can read it: chmod 600 \(path)")
            }
        }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: min(limitBytes + 1, 1 << 20))
        while true {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            if count == 0 { return bytes }
            guard count > 0 else {
                if errno == EINTR { continue }
                throw TextProblem("it cannot be read", refusal: systemText(errno))
            }
            bytes += chunk[..<count]
            guard bytes.count <= limitBytes else {
                throw TextProblem(reason: "it has more than \(limitBytes) bytes")
            }
        }
    }

    /// Returns true if a file's permissions are strict enough for a secret.
    ///
    /// Normally only the owner may have access. A file owned by root may also be readable by its
    /// group, because that is how systemd and Kubernetes provide secrets.
    private static func isPrivate(_ status: stat) -> Bool {
        let isHandedOver = status.st_uid == 0 && geteuid() != 0
        return status.st_mode & 0o077 == 0 || isHandedOver && status.st_mode & 0o037 == 0
    }

    static func systemText(_ code: Int32) -> String {
        strerror(code).map { String(cString: $0) } ?? "errno \(code)"
    }
}
