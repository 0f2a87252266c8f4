// Cluster key rotation and replay protection.
internal import Primitives
internal import Synchronization
internal import TLS

/// A node's cluster keys: the first encrypts outgoing messages, and all are tried for decryption.
///
/// This allows rotating the key without downtime: add the new key after the old one on every node,
/// then move it first on every node, then remove the old one. Each message carries its sender's
/// boot ID and a sequence number, and is accepted only once.
///
/// There are two message formats. The new one uses a per-process key (``ProcessSalt``). The old one
/// uses the cluster key itself, and is all that older releases support. A node sends the old format
/// until the recipient has signalled support for the new one.
///
/// While a running cluster gets its first key, the keyring also admits nodes without one.
package final class ClusterKeyring: Sendable {
    /// The transport of a message.
    ///
    /// Each transport has its own replay window, because messages are not ordered across
    /// transports.
    package enum Transport: UInt8 {
        case datagram = 1
        case stream
    }

    /// The maximum number of keys in a key file; a rotation needs two.
    package static let keyLimit = TLSSharedKey.limit
    /// The maximum number of replay windows; the least recently used one is evicted.
    private static let senderLimit = 4_096
    private static let headBytes = 25
    /// The maximum number of peers remembered as supporting per-process keys.
    ///
    /// Messages to all other peers are encrypted with the cluster key itself.
    private static let listenerLimit = 4_096
    /// A marker in old-format messages that tells the recipient that per-process keys are
    /// supported.
    ///
    /// It replaces the upper half of the sender's name hash. That is harmless, because older
    /// releases use the hash only to distinguish senders.
    private static let newerMark: UInt64 = 0x6B69_6C6E
    /// The maximum number of bytes that sealing adds.
    static let overheadBytes = ClusterKey.overheadBytes + headBytes

    private struct Sender: Hashable {
        let name: UInt64
        let bootID: UInt64
        let way: UInt8
    }

    private struct State {
        package var keys: [ClusterKey]
        package var windows: [Sender: (window: ReplayWindow, heard: UInt64)] = [:]
        /// The number of messages decrypted so far, which serves as the LRU clock for `windows`.
        package var opened: UInt64 = 0
        package var salt = ProcessSalt()
        /// The addresses of the nodes that support per-process keys.
        package var listeners: Set<String> = []
    }

    private let path: String?
    private let state: Mutex<State>
    private let name: UInt64
    private let bootID: UInt64
    private let sealed = Atomic<UInt64>(0)
    /// True if this node never uses per-process keys, like an older release.
    private let usesOldFormat: Bool
    private let isKeylessAllowed = Atomic(false)
    private let isOpen = Atomic(false)

    /// Loads the keys for one process of a node; without a file, the cluster has no key.
    package init(
        file path: String?, name: String, bootID: UInt64,
        usesOldFormat: Bool = UnsafeSwitches.active.contains(.usesPreviousProtocol)
    ) throws(NodeError) {
        self.path = path
        self.usesOldFormat = usesOldFormat
        state = Mutex(State(keys: try Self.read(path)))
        let hash = KeyHash(of: Array(name.utf8).span.bytes).value
        self.name = usesOldFormat ? hash : Self.newerMark << 32 | hash >> 32
        self.bootID = bootID
    }

    private static func read(_ path: String?) throws(NodeError) -> [ClusterKey] {
        try path.map { (path) throws(NodeError) in try ClusterKey.all(file: path) } ?? [.none]
    }

    /// Rereads the key file, keeping the current keys if it is invalid.
    package func reload() throws(NodeError) {
        let keys = try Self.read(path)
        state.withLock { $0.keys = keys }
    }

    /// The current keys, with the primary key first.
    package var keys: [ClusterKey] { state.withLock { $0.keys } }

    /// True if this node has a cluster key.
    package var hasKey: Bool { path != nil }

    /// True if the node's settings would allow it to run without a key.
    package var mayAdmitKeyless: Bool {
        get { isKeylessAllowed.load(ordering: .relaxed) }
        set { isKeylessAllowed.store(newValue, ordering: .relaxed) }
    }

    /// True if this node has a key, but also talks to nodes without one.
    package var admitsKeyless: Bool {
        hasKey && mayAdmitKeyless && isOpen.load(ordering: .relaxed)
    }

    /// Applies `--peer-tls-mode`.
    func adopt(_ mode: PeerTLSSettings.Mode) {
        isOpen.store(mode == .open, ordering: .relaxed)
    }

    /// Returns a datagram to send next to the sealed one, unless `address` is known to have a key.
    package func plainCopy(of text: [UInt8], to address: String) -> [UInt8]? {
        guard admitsKeyless, !state.withLock({ $0.listeners.contains(address) }) else { return nil }
        return ClusterKey.plainCopy(of: text)
    }

    /// Seals a message for the node at `address`, which is formatted as ``SocketAddress/text``.
    package func seal(_ text: [UInt8], _ way: Transport, to address: String) -> [UInt8] {
        let (key, own) = state.withLock { state in
            let isNewer = !state.keys[0].isNone && state.listeners.contains(address)
            let own = isNewer ? (number: state.salt.nextNumber(), salt: state.salt.bytes) : nil
            return (state.keys[0], own)
        }
        guard !key.isNone else { return key.seal(text) }
        if let own {
            return SaltedMessage.seal(text, salt: own.salt, number: own.number, way, under: key)
        }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(Self.headBytes + text.count)
        let number = sealed.wrappingAdd(1, ordering: .relaxed).newValue
        for word in [name, bootID, number] {
            for shift in 0..<8 { bytes.append(UInt8(truncatingIfNeeded: word >> (shift * 8))) }
        }
        bytes.append(way.rawValue)
        return key.seal(bytes + text)
    }

    /// Decrypts a message; nil for a replay, an unknown key or the wrong transport.
    ///
    /// Pass the sender's `address` only if it is also the address that this node sends to.
    package func open(_ bytes: ArraySlice<UInt8>, _ way: Transport, from address: String? = nil)
        -> [UInt8]?
    {
        state.withLock { state in
            guard !state.keys[0].isNone else { return state.keys[0].open(bytes) }
            if admitsKeyless, let text = ClusterKey.keylessText(of: bytes) {
                Self.recordFormat(address, isNewer: false, &state)
                return text
            }
            for key in state.keys {
                if !usesOldFormat, let message = SaltedMessage(bytes, way, under: key) {
                    let sender = Sender(
                        name: Self.word(0, of: message.salt),
                        bootID: Self.word(1, of: message.salt),
                        way: way.rawValue)
                    guard Self.isNew(message.number, sender, &state) else { return nil }
                    Self.recordFormat(address, isNewer: true, &state)
                    return message.text
                }
                guard let text = key.open(bytes) else { continue }
                guard text.count >= Self.headBytes, text[24] == way.rawValue else { return nil }
                let name = Self.word(0, of: text[...])
                let sender = Sender(
                    name: name, bootID: Self.word(1, of: text[...]), way: way.rawValue)
                guard Self.isNew(Self.word(2, of: text[...]), sender, &state) else { return nil }
                let isNewer = !usesOldFormat && name >> 32 == Self.newerMark
                Self.recordFormat(address, isNewer: isNewer, &state)
                return Array(text[Self.headBytes...])
            }
            return nil
        }
    }

    private static func word(_ index: Int, of bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.dropFirst(index * 8).prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// Stops using per-process keys for an address until its node signals support for them again.
    package func resetForm(at address: String) {
        state.withLock { state in
            _ = state.listeners.remove(address)
        }
    }

    /// Records whether a peer supports per-process keys, which can change when the peer restarts.
    private static func recordFormat(_ address: String?, isNewer: Bool, _ state: inout State) {
        guard let address, state.listeners.contains(address) != isNewer else { return }
        guard isNewer else {
            state.listeners.remove(address)
            return
        }
        if state.listeners.count >= listenerLimit { state.listeners = [] }
        state.listeners.insert(address)
    }

    private static func isNew(_ number: UInt64, _ sender: Sender, _ state: inout State) -> Bool {
        state.opened += 1
        if state.windows[sender] == nil, state.windows.count >= senderLimit,
            let oldest = state.windows.min(by: { $0.value.heard < $1.value.heard })
        {
            state.windows[oldest.key] = nil
        }
        let opened = state.opened
        return update(&state.windows[sender, default: (ReplayWindow(), 0)]) { entry in
            entry.heard = opened
            return entry.window.accept(number)
        }
    }

    private static func update<Value>(_ value: inout Value, _ body: (inout Value) -> Bool) -> Bool {
        body(&value)
    }

    // MARK: Greetings

    /// Returns this node's HMAC reply to a peer's challenge; nil if none of the keys matches.
    package func proof(_ challenge: UnsafeRawBufferPointer, _ greeting: PeerGreeting) -> [UInt8]? {
        for key in keys {
            if let proof = PeerChallenge.proof(challenge, greeting, key) { return proof }
        }
        return nil
    }

    /// Returns true if `code` is the HMAC of `text` under any key that this node accepts.
    package func isCode(_ code: some Collection<UInt8>, of text: [UInt8]) -> Bool {
        keys.contains { $0.isCode(code, of: text) }
            || admitsKeyless && ClusterKey.none.isCode(code, of: text)
    }
}
