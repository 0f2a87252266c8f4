// Passes any number of descriptors to the next process as one entry of systemd's store.
//
// The descriptors wait as messages in a socket whose other end is closed. One entry each would not
// scale: systemd compares every new entry with all others, and lists all names in one variable.
//
// A socket's buffer holds only about 90 messages, so each socket also carries the next one.
internal import CLinux
internal import Glibc

/// A socket that holds descriptors, with the numbers that they had in the sender.
package enum DescriptorParcel {
    /// The name of the socket in the store.
    private static let name = "kiln-handover"
    /// The most descriptors in one message (`SCM_MAX_FD`).
    private static let batch = Int(KILN_DESCRIPTOR_BATCH)
    /// The number of attempts, a millisecond apart, to reach a busy service manager.
    private static let attempts = 2_000

    /// Leaves descriptors with the service manager, and returns 0 or an `errno`.
    ///
    /// If the system refuses more descriptors, the last ones are left out.
    package static func store(_ descriptors: [Int32], with manager: ServiceManager) -> Int32 {
        // The limit on open files also applies to the descriptors in all sockets of a user.
        var limit = rlimit()
        if getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 {
            limit.rlim_cur = limit.rlim_max
            setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        }
        guard let first = socketPair() else { return errno }
        defer { close(first.reader) }
        var rest = descriptors[...]
        var writer = fill(first.writer, from: &rest)
        guard rest.count < descriptors.count else { return errno }
        while let next = writer { writer = fill(next, from: &rest) }
        // Without FDPOLL=0, systemd would drop the socket as soon as its other end is closed.
        for _ in 0..<attempts {
            if manager.notify("FDSTORE=1\nFDPOLL=0\nFDNAME=\(name)", with: first.reader) {
                return 0
            }
            guard errno == EAGAIN else { break }
            usleep(1_000)
        }
        return errno
    }

    private static func socketPair() -> (writer: Int32, reader: Int32)? {
        var ends: [Int32] = [-1, -1]
        let type = SOCK_SEQPACKET.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue
        return socketpair(AF_UNIX, Int32(type), 0, &ends) == 0 ? (ends[0], ends[1]) : nil
    }

    /// Sends descriptors until a socket is full, and returns the socket for the rest, if any.
    private static func fill(_ socket: Int32, from rest: inout ArraySlice<Int32>) -> Int32? {
        defer { close(socket) }
        func sendBatch() -> Bool {
            let part = Array(rest.prefix(batch))
            guard !part.isEmpty, kiln_send_numbered(socket, part, Int32(part.count)) >= 0 else {
                return false
            }
            rest.removeFirst(part.count)
            return true
        }
        guard sendBatch(), !rest.isEmpty, let next = socketPair() else { return nil }
        // The next socket goes in while there is still room for it.
        let isLinked = kiln_send_numbered(socket, [next.reader], 1) >= 0
        close(next.reader)
        while sendBatch() {}
        if isLinked { return next.writer }
        close(next.writer)
        return nil
    }

    /// Returns true for the next socket of a parcel; a node has no other socket of this type.
    private static func isLink(_ descriptor: Int32) -> Bool {
        var (type, size) = (Int32(0), socklen_t(MemoryLayout<Int32>.size))
        return getsockopt(descriptor, SOL_SOCKET, SO_TYPE, &type, &size) == 0
            && type == SOCK_SEQPACKET.rawValue
    }

    /// Returns the previous process's descriptors in their order, each with its previous number.
    package static func take(from manager: ServiceManager) -> [(previous: Int32, own: Int32)] {
        var found: [(previous: Int32, own: Int32)] = []
        var numbers = [Int32](repeating: -1, count: batch)
        var descriptors = numbers
        var sockets = ServiceManager.takeDescriptors(named: name)
        guard !sockets.isEmpty else { return [] }
        while let socket = sockets.popLast() {
            while case let count = kiln_receive_numbered(socket, &numbers, &descriptors), count > 0
            {
                if count == 1, isLink(descriptors[0]) {
                    sockets.append(descriptors[0])
                } else {
                    found += zip(numbers, descriptors).prefix(Int(count)).map { ($0, $1) }
                }
            }
            close(socket)
        }
        manager.notify("FDSTOREREMOVE=1\nFDNAME=\(name)")
        return found
    }
}
