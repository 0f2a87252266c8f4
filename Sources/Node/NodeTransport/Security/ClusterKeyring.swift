// Cluster key rotation and replay protection.
internal import Synchronization
internal import TLS

/// A node's cluster keys: the first encrypts outgoing messages, and all are tried for decryption.
///
/// This allows rotating the key without downtime: add the new key after the old one on every node,
/// then move it first on every node, then remove the old one. Each message is sealed with a
/// per-process key (``ProcessSalt``), has a sequence number, and is accepted only once.
///
/// The keyring also opens messages that are sealed with the cluster key itself, because 0.5.0
/// begins with them towards every new address.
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
    /// The size of the sender, sequence number and transport that either format adds.
    private static let headBytes = 25
    /// The maximum number of peers that are remembered as having a key.
    private static let keyedLimit = 4_096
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
        /// The addresses of the nodes that are known to have a key.
        package var keyed: Set<String> = []
    }

    private let path: String?
    private let state: Mutex<State>
    private let isKeylessAllowed = Atomic(false)
    private let isOpen = Atomic(false)

    /// Loads the keys for one process of a node; without a file, the cluster has no key.
    package init(file path: String?) throws(NodeError) {
        self.path = path
        state = Mutex(State(keys: try Self.read(path)))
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
        guard admitsKeyless, !state.withLock({ $0.keyed.contains(address) }) else { return nil }
        return ClusterKey.plainCopy(of: text)
    }

    /// Seals a message with the primary key.
    package func seal(_ text: [UInt8], _ way: Transport) -> [UInt8] {
        let (key, number, salt) = state.withLock { state in
            let number = state.salt.nextNumber()
            return (state.keys[0], number, state.salt.bytes)
        }
        guard !key.isNone else { return key.seal(text) }
        return SaltedMessage.seal(text, salt: salt, number: number, way, under: key)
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
                if let address { state.keyed.remove(address) }
                return text
            }
            for key in state.keys {
                if let message = SaltedMessage(bytes, way, under: key) {
                    let sender = Sender(
                        name: Self.word(0, of: message.salt),
                        bootID: Self.word(1, of: message.salt),
                        way: way.rawValue)
                    guard Self.isNew(message.number, sender, &state) else { return nil }
                    Self.recordKey(at: address, &state)
                    return message.text
                }
                guard let text = key.open(bytes) else { continue }
                guard text.count >= Self.headBytes, text[24] == way.rawValue else { return nil }
                let sender = Sender(
                    name: Self.word(0, of: text[...]), bootID: Self.word(1, of: text[...]),
                    way: way.rawValue)
                guard Self.isNew(Self.word(2, of: text[...]), sender, &state) else { return nil }
                Self.recordKey(at: address, &state)
                return Array(text[Self.headBytes...])
            }
            return nil
        }
    }

    private static func word(_ index: Int, of bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.dropFirst(index * 8).prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// Forgets that the node at `address` has a key, until its next sealed message.
    package func forgetKey(at address: String) {
        state.withLock { _ = $0.keyed.remove(address) }
    }

    private static func recordKey(at address: String?, _ state: inout State) {
        guard let address, !state.keyed.contains(address) else { return }
        if state.keyed.count >= keyedLimit { state.keyed = [] }
        state.keyed.insert(address)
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
