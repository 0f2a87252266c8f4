// Passes any number of descriptors to the next process as one entry of systemd's store.
//
// The descriptors wait as messages in a socket whose other end is closed. One entry each would not
// scale: systemd compares every new entry with all others, and lists all names in one variable.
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
    /// If the socket is full, the last ones are left out.
    package static func store(_ descriptors: [Int32], with manager: ServiceManager) -> Int32 {
        var ends: [Int32] = [-1, -1]
        let type = SOCK_SEQPACKET.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue
        guard socketpair(AF_UNIX, Int32(type), 0, &ends) == 0 else { return errno }
        defer { for end in ends { close(end) } }
        for first in stride(from: 0, to: descriptors.count, by: batch) {
            let part = Array(descriptors[first...].prefix(batch))
            guard kiln_send_numbered(ends[0], part, Int32(part.count)) < 0 else { continue }
            if first == 0 { return errno }
            break
        }
        // Without FDPOLL=0, systemd would drop the socket as soon as its other end is closed.
        for _ in 0..<attempts {
            if manager.notify("FDSTORE=1\nFDPOLL=0\nFDNAME=\(name)", with: ends[1]) { return 0 }
            guard errno == EAGAIN else { break }
            usleep(1_000)
        }
        return errno
    }

    /// Returns the previous process's descriptors in their order, each with its previous number.
    package static func take(from manager: ServiceManager) -> [(previous: Int32, own: Int32)] {
        var found: [(previous: Int32, own: Int32)] = []
        var numbers = [Int32](repeating: -1, count: batch)
        var descriptors = numbers
        for parcel in ServiceManager.takeDescriptors(named: name) {
            while case let count = kiln_receive_numbered(parcel, &numbers, &descriptors), count > 0
            {
                found += zip(numbers, descriptors).prefix(Int(count)).map { ($0, $1) }
            }
            close(parcel)
            manager.notify("FDSTOREREMOVE=1\nFDNAME=\(name)")
        }
        return found
    }
}
