// Locks in Protobuf's wire format; the schema is in proto/control.proto.

import Placement
package import Primitives

extension LockCaller: ProtobufMessage {
    package static var blank: Self { Self(node: NodeID(0), bootID: 0, session: 0, request: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &node)
        try fields.varint(2, &bootID)
        try fields.varint(3, &session)
        try fields.varint(4, &request)
    }
}

extension LockClaim: ProtobufMessage {
    package static var blank: Self { Self(caller: .blank, seconds: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &caller)
        try fields.bytes(2, &opaque, limit: Self.opaqueBytes)
        try fields.count(3, &seconds)
    }
}

extension Lock: ProtobufMessage {
    package static var blank: Self { Self(name: [], token: 0, stamp: 0, holder: .blank) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &name, limit: LockTable.nameBytes)
        try fields.varint(2, &token)
        try fields.part(3, &holder)
        try fields.parts(4, &waiters, limit: LockTable.queueLimit)
        try fields.varint(5, &stamp)
        var rest = left ?? Remainder(milliseconds: 0, term: 0)
        try fields.count(6, &rest.milliseconds)
        try fields.varint(7, &rest.term)
        guard !fields.isWriting else { return }
        left = fields.isComplete && rest.term == 0 ? nil : rest
    }
}

/// A command about a lock on the wire.
struct WrittenLockCommand: ProtobufMessage {
    /// The command kinds; never reuse a number.
    private enum Kind: UInt64 {
        case acquire = 1
        case withdraw, renew, release, expire, seize
    }

    static var blank: WrittenLockCommand { WrittenLockCommand() }

    private var kind: UInt64 = 0
    private var name: [UInt8] = []
    private var claim: LockClaim?
    private var waits = false
    private var caller: LockCaller?
    private var token: UInt64 = 0
    private var seconds = 0
    private var ended: [EndedLock] = []
    private var aged: [AgedLock] = []
    private var term: UInt64 = 0

    private init() {}

    private init(as kind: Kind, _ name: [UInt8] = [], _ caller: LockCaller? = nil) {
        (self.kind, self.name, self.caller) = (kind.rawValue, name, caller)
    }

    init(_ command: LockCommand) {
        switch command {
        case .acquire(let name, let claim, let waits):
            self.init(as: .acquire, name)
            (self.claim, self.waits) = (claim, waits)
        case .withdraw(let name, let caller): self.init(as: .withdraw, name, caller)
        case .renew(let name, let token, let seconds, let caller):
            self.init(as: .renew, name, caller)
            (self.token, self.seconds) = (token, seconds)
        case .release(let name, let token, let caller):
            self.init(as: .release, name, caller)
            self.token = token
        case .expire(let ended):
            self.init(as: .expire)
            self.ended = ended
        case .age(let aged, let term):
            // Older releases decode this as an expiry with an empty list of locks.
            self.init(as: .expire)
            (self.aged, self.term) = (aged, term)
        case .seize(let name, let caller): self.init(as: .seize, name, caller)
        }
    }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &kind)
        try fields.bytes(2, &name, limit: LockTable.nameBytes)
        try fields.part(3, &claim)
        try fields.bool(4, &waits)
        try fields.part(5, &caller)
        try fields.varint(6, &token)
        try fields.count(7, &seconds)
        try fields.parts(8, &ended, limit: LockCommand.endedLimit)
        try fields.parts(9, &aged, limit: LockCommand.endedLimit)
        try fields.varint(10, &term)
    }

    /// The command; nil if it is from a newer release.
    var command: LockCommand? {
        let (claim, caller) = (claim ?? .blank, caller ?? .blank)
        switch Kind(rawValue: kind) {
        case .acquire: return .acquire(name, claim, waits: waits)
        case .withdraw: return .withdraw(name, caller)
        case .renew: return .renew(name, token: token, seconds: seconds, caller)
        case .release: return .release(name, token: token, caller)
        case .expire: return aged.isEmpty ? .expire(ended) : .age(aged, term: term)
        case .seize: return .seize(name, caller)
        case nil: return nil
        }
    }
}

extension EndedLock: ProtobufMessage {
    package static var blank: Self { Self(name: [], stamp: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &name, limit: LockTable.nameBytes)
        try fields.varint(2, &stamp)
    }
}

extension AgedLock: ProtobufMessage {
    package static var blank: Self { Self(name: [], stamp: 0, milliseconds: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &name, limit: LockTable.nameBytes)
        try fields.varint(2, &stamp)
        try fields.count(3, &milliseconds)
    }
}

extension LockRenewal: ProtobufMessage {
    package static var blank: Self { Self(bootID: 0, request: 0, name: [], token: 0, seconds: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &bootID)
        try fields.varint(2, &request)
        try fields.bytes(3, &name, limit: LockTable.nameBytes)
        try fields.varint(4, &token)
        try fields.count(5, &seconds)
    }
}

extension LockVerdict: ProtobufMessage {
    package static var blank: Self { Self(bootID: 0, request: 0, finding: .notFound) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &bootID)
        try fields.varint(2, &request)
        try fields.code(3, &finding)
    }
}
