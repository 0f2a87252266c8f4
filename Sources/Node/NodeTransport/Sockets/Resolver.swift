// Asynchronous host name resolution with a cache.
internal import CLinux
internal import Glibc
internal import Placement
package import Platform
internal import Synchronization

/// Resolves host names on threads of its own, so that gossip and clients never wait for DNS.
package final class Resolver: Sendable {
    private struct Found {
        /// The addresses, in the order in which to try them.
        var addresses: [SocketAddress]
        var due: Int64
        /// The time of the lookup.
        var since: Int64
    }

    private struct State {
        package var found: [String: Found] = [:]
        package var wanted: [String] = []
        /// The wanted names whose lookups have begun.
        var running: Set<String> = []

        /// Returns the next name to look up, unless too many lookups are running.
        mutating func beginLookup() -> String? {
            guard running.count < Resolver.lookupLimit,
                let name = wanted.first(where: { [running] in !running.contains($0) })
            else { return nil }
            running.insert(name)
            return name
        }
    }

    /// The maximum number of names cached, twice the maximum number of cluster members.
    private static let limit = 2_048
    /// The most lookups at once; one that gets no answer blocks its thread for 10 s or more.
    private static let lookupLimit = 16
    /// The cache lifetimes in seconds: after a successful lookup, and after a failed lookup or
    /// connection.
    private static let (knownSeconds, unknownSeconds): (Int64, Int64) = (5, 1)

    private let state = Mutex(State())
    private let wakeup: Wakeup

    package init() throws(NodeError) {
        wakeup = try Wakeup(isPolled: false)
        pthread_detach(try NodeThread.start("kiln-names") { self.run() })
    }

    /// Returns a host's address if it is numeric or cached; otherwise starts a lookup and returns
    /// nil.
    package func address(of host: String, port: Int) -> SocketAddress? {
        addresses(of: host, port: port).first
    }

    /// Expires a host's cache entry early after a connection closed, because the host may have
    /// moved.
    ///
    /// Pass the `address` that failed to connect, so that the others are tried first, or nil if the
    /// connection had been open.
    package func expireEarly(_ host: String, port: Int, _ address: SocketAddress?) {
        state.withLock { state in
            let name = "\(host) \(port)"
            guard var known = state.found[name] else { return }
            // Move the failed address to the end only if it is still first, because several event
            // loops may report the same failure.
            if let address, known.addresses.first?.text == address.text {
                known.addresses.append(known.addresses.removeFirst())
            }
            known.due = min(known.due, known.since + Self.unknownSeconds)
            state.found[name] = known
        }
    }

    /// Returns all cached addresses of a host in the order to try them, and refreshes them if
    /// needed.
    package func addresses(of host: String, port: Int) -> [SocketAddress] {
        if let numeric = SocketAddress(numeric: host, port: port) { return [numeric] }
        let name = "\(host) \(port)"
        let now = Self.seconds
        let (addresses, isWanted) = state.withLock { state -> ([SocketAddress], Bool) in
            let known = state.found[name]
            let addresses = known?.addresses ?? []
            if let known, now < known.due { return (addresses, false) }
            if state.wanted.contains(name) || state.wanted.count >= Self.limit {
                return (addresses, false)
            }
            state.wanted.append(name)
            return (addresses, true)
        }
        if isWanted { wakeup.ring() }
        return addresses
    }

    /// Returns the result of a name's last lookup, or nil if no lookup has finished yet.
    ///
    /// A new lookup starts if one is due.
    package func lastAnswer(for host: String, port: Int) -> [SocketAddress]? {
        _ = addresses(of: host, port: port)
        return state.withLock { $0.found["\(host) \(port)"]?.addresses }
    }

    /// Returns true if a name's last lookup has found no address that this machine has a route to.
    func isUnroutable(_ host: String, port: Int) -> Bool {
        if let numeric = SocketAddress(numeric: host, port: port) { return numeric.isUnroutable }
        return lastAnswer(for: host, port: port)?.allSatisfy(\.isUnroutable) ?? false
    }

    private static var seconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return Int64(time.tv_sec)
    }

    private func run() {
        while true {
            wakeup.wait()
            while let name = state.withLock({ $0.beginLookup() }) {
                do throws(NodeError) {
                    pthread_detach(try NodeThread.start("kiln-lookup") { self.lookUp(name) })
                } catch {
                    // At the limit on threads, names are still resolved, one at a time.
                    lookUp(name)
                }
            }
        }
    }

    /// The maximum number of addresses used for one name.
    private static let addressLimit = 16

    private func lookUp(_ name: String) {
        let words = name.split(separator: " ")
        let all = try? SocketAddress.all(
            of: String(words[0]), port: words.count > 1 ? Int(words[1]) ?? 0 : 0)
        let addresses = Array((all ?? []).prefix(Self.addressLimit))
        let lifetime = addresses.isEmpty ? Self.unknownSeconds : Self.knownSeconds
        let now = Self.seconds
        state.withLock { state in
            state.wanted.removeAll { $0 == name }
            state.running.remove(name)
            if state.found.count >= Self.limit { state.found.removeAll() }
            // If the lookup failed, keep the previous addresses.
            var found = Found(addresses: addresses, due: now + lifetime, since: now)
            let last = state.found[name]?.addresses ?? []
            if addresses.isEmpty { found.addresses = last }
            // If the addresses are unchanged, keep their order, with failed ones last.
            if Set(addresses.map(\.text)) == Set(last.map(\.text)) { found.addresses = last }
            state.found[name] = found
        }
        wakeup.ring()
    }
}

extension SocketAddress {
    /// The numeric `HOST:PORT`.
    package var text: String { NodeAddress(host: host, port: port).text }

    /// True if this machine has no route to the address, or no address of its own to send from.
    fileprivate var isUnroutable: Bool {
        // Connecting a datagram socket looks up the route, and sends nothing.
        let descriptor = socket(family, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        let failure = withPointer { connect(descriptor, $0, $1) == 0 ? 0 : errno }
        return failure == ENETUNREACH || failure == EADDRNOTAVAIL
    }
}
