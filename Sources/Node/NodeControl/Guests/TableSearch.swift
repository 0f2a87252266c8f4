// A guest without a serve lease may know no living owner, so it asks its given addresses again.
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

/// Asks all of `--servers` for their routing table.
final class TableSearch {
    /// The pause after a node has answered.
    private static let pause = Interval.milliseconds(500)
    private static let receiveBytes = 64 << 10

    private let links: [PeerConnection]
    private var nextRound = Instant.distantPast

    init(_ access: GuestAccess, _ cluster: ClusterShared, _ events: GuestEvents) {
        let caller = events.caller(cluster) { 0 }
        links = access.settings.servers.map {
            PeerConnection(caller, to: $0, guest: GuestDialer(access, .requests, at: $0))
        }
    }

    /// The last failure at each address.
    var problem: String {
        links.filter { !$0.lastFailure.isEmpty }.map { "\($0.place.text): \($0.lastFailure)" }
            .joined(separator: "; ")
    }

    /// Ends the attempts that have timed out, and begins new ones if a table `isWanted`.
    func tend(isWanted: Bool, at now: Instant) {
        for link in links where now >= link.due {
            if link.state != .down {
                _ = link.reset("no answer in time", at: now)
            } else if isWanted, now >= nextRound {
                do throws(PeerFailure) { try link.open(at: now) } catch {
                    _ = link.reset(error.reason, at: now)
                }
            }
        }
    }

    /// Handles a socket's events if it is one of the search, and returns the table that has come.
    func handle(_ descriptor: Int32, _ events: UInt32, at now: Instant)
        -> (table: [UInt8], cluster: UInt64)?
    {
        guard let link = links.first(where: { $0.descriptor == descriptor }) else { return nil }
        do throws(PeerFailure) {
            switch try link.handle(events, at: now, asOneOf: { [] }) {
            case .waiting: return nil
            case .opened:
                nextRound = now + Self.pause
                PeerFrame(.table, epoch: 0).encode(into: &link.output)
                try link.transmit()
            case .readable:
                guard try link.receive(Self.receiveBytes), let table = try Self.table(from: link),
                    let cluster = link.guest?.welcome?.cluster
                else { return nil }
                _ = link.reset("", at: now)
                return (table, cluster)
            }
        } catch {
            _ = link.reset(error.reason, at: now)
        }
        return nil
    }

    private static func table(from link: PeerConnection) throws(PeerFailure) -> [UInt8]? {
        guard link.input.count >= PeerFrame.headerBytes, let base = link.input.base else {
            return nil
        }
        guard let frame = PeerFrame(at: base), frame.kind == .table,
            (1...ControlThread.messageLimit).contains(frame.payloadCount)
        else { throw PeerFailure("it is not serving") }
        guard link.input.count >= PeerFrame.headerBytes + frame.payloadCount else { return nil }
        return Array(
            UnsafeRawBufferPointer(start: base + PeerFrame.headerBytes, count: frame.payloadCount))
    }
}
