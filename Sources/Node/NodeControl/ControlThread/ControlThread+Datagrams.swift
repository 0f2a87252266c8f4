// Gossip over UDP, with one sealed message per datagram.
internal import ControlPlane
internal import Glibc
internal import NodeTransport
internal import Placement
internal import Primitives
internal import SWIM

extension ControlThread {
    /// The maximum datagrams read per iteration, so that links and clients are not starved.
    private static let datagramsPerTurn = 256
    /// The maximum datagram size.
    private static let datagramBytes = 2_048

    func receiveDatagrams(_ descriptor: Int32) {
        var buffer = [UInt8](repeating: 0, count: Self.datagramBytes)
        for _ in 0..<Self.datagramsPerTurn {
            var sender = SocketAddress()
            let count = buffer.withUnsafeMutableBytes { bytes in
                sender.withMutablePointer { address, length in
                    recvfrom(descriptor, bytes.baseAddress, bytes.count, 0, address, length)
                }
            }
            guard count >= 0 else {
                if errno == EINTR { continue }
                return
            }
            counters.datagramsReceived += 1
            counters.datagramBytesReceived += UInt64(count)
            // A sender with a wrong or missing cluster key gets no reply.
            let address = sender.text
            guard let text = cluster.keyring.open(buffer[..<count], .datagram, from: address),
                let message = try? Message(protobuf: text), case .swim = message.body
            else {
                counters.datagramsRefused += 1
                continue
            }
            step(.received(message, from: SWIMInstance.Address(address)))
        }
    }

    func sendDatagram(_ message: Message, to address: SWIMInstance.Address) {
        guard let place = NodeAddress(text: address.text) else { return }
        // A name may resolve to an address family for which this node has no socket.
        let targets = cluster.resolver.addresses(of: place.host, port: place.port)
        guard
            let (target, descriptor) = targets.lazy.compactMap({ target in
                self.datagrams.first { $0.family == target.family }.map { (target, $0.descriptor) }
            }).first
        else { return }
        func send(_ bytes: [UInt8]) {
            counters.datagramsSent += 1
            counters.datagramBytesSent += UInt64(bytes.count)
            _ = target.withPointer { sendto(descriptor, bytes, bytes.count, 0, $0, $1) }
        }
        let (text, receiver) = (message.protobuf, target.text)
        send(cluster.keyring.seal(text, .datagram, to: receiver))
        if let copy = cluster.keyring.plainCopy(of: text, to: receiver) { send(copy) }
    }
}
