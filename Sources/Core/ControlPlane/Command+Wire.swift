// Commands in Protobuf's wire format; the schema is Command in proto/control.proto.

import Placement
public import Primitives

extension Command {
    /// The command as bytes.
    public var protobuf: [UInt8] {
        var writer = ProtobufWriter(capacity: 64)
        switch self {
        case .join(let member): writer.part(member, field: 1)
        case .remove(let id, let bootID, let departure):
            let removal = Removal(id: id, bootID: bootID, departure: UInt64(departure.rawValue))
            writer.part(removal, field: 2)
        case .flush: writer.message(field: 3) { _ in }
        case .newEpoch: writer.message(field: 4) { _ in }
        case .tell(let addresses):
            writer.message(field: 4) { _ in }
            for address in addresses { writer.part(address, field: 14) }
        case .answer(let softly):
            writer.message(field: 4) { _ in }
            writer.presentVarint(softly ? 1 : 0, field: 16)
        case .failOver(let isFast):
            writer.message(field: 4) { _ in }
            writer.presentVarint(isFast ? 1 : 0, field: 41)
        case .listWitnesses(let nodes):
            writer.message(field: 4) { _ in }
            writer.part(NodeList(nodes: nodes), field: 42)
        case .afterOutage(let setting):
            writer.message(field: 4) { _ in }
            writer.presentVarint(UInt64(setting.rawValue), field: 32)
        case .discardItems(let address, let setting, let node):
            let written = WrittenDiscarding(address: address, setting: setting, hidingAt: node)
            writer.part(written, field: 33)
        case .discardAll(let member, let returned):
            // 0.5.0 sees a `discardItems`, which gives the same table.
            let written = WrittenDiscarding(
                address: ClientAddress(member, isOpen: true), setting: .forget,
                isAfterMajority: true, returned: returned)
            writer.part(written, field: 33)
        case .raiseGuestLimit:
            writer.message(field: 4) { _ in }
            writer.presentVarint(1, field: 39)
        // Older releases decode the next four as unpinning an invalid key, which does nothing.
        case .flushLater(let flush):
            writer.presentBytes([], field: 51)
            writer.part(flush, field: 45)
        case .directClients(let node):
            writer.presentBytes([], field: 51)
            writer.presentFixed64(node.value, field: 38)
        case .clientRouting(let routing):
            writer.presentBytes([], field: 51)
            writer.presentVarint(UInt64(routing.rawValue), field: 34)
        case .retire(let node):
            writer.presentBytes([], field: 51)
            writer.presentFixed64(node.value, field: 35)
        case .flushPrefixes(let prefixes, let number):
            // Older releases decode this as unpinning an invalid key, which does nothing.
            writer.presentBytes([], field: 51)
            writer.part(Flush(prefixes: prefixes, sweptThrough: number), field: 15)
        case .followMode(let mode):
            writer.message(field: 4) { _ in }
            writer.presentVarint(UInt64(mode.rawValue), field: 17)
        // 0.5.0 sees a `backUp`, which gives the same table.
        case .backUpSessions(let added, let removed):
            writer.part(BackupChange(added: added, removed: removed, isAutomatic: true), field: 36)
        // Older releases cannot decode the next four and stop, because they would lose items.
        case .resumeBackups(let node): writer.presentFixed64(node.value, field: 44)
        case .backupRoles(let leaving): writer.part(NodeList(nodes: leaving), field: 40)
        case .backUp(let added, let removed):
            writer.part(BackupChange(added: added, removed: removed), field: 36)
        case .backup(let report, let owner):
            writer.part(WrittenBackupReport(owner: owner, report: report), field: 37)
        // Older releases cannot decode the next three and stop, because they could not find owners.
        case .follow(let function, let homes):
            writer.part(Followed(function: function, homes: homes), field: 18)
        case .beginCrossing(let epoch): writer.presentVarint(epoch, field: 19)
        case .endCrossing(let epoch): writer.presentVarint(epoch, field: 20)
        case .split(let mark): writer.part(mark, field: 5)
        case .arrange(let change): writer.part(change, field: 6)
        case .replicate(let mark, let replicas):
            writer.part(Override(mark, replicas: replicas), field: 7)
        case .admit(let member): writer.part(member, field: 8)
        case .beginHandOff(let arcs, let source, let target, let reason):
            let beginning = HandOffBeginning(
                arcs: arcs, source: source, target: target, reason: reason.code,
                percent: reason.percent)
            writer.part(beginning, field: 9)
        case .switchHandOff(let id): writer.presentFixed64(id, field: 10)
        // Older releases cannot decode this and stop, because their tables would differ.
        case .switchQuickly(let id): writer.presentFixed64(id, field: 43)
        case .endHandOff(let id): writer.presentFixed64(id, field: 11)
        case .abortHandOff(let id): writer.presentFixed64(id, field: 12)
        case .beginCold(let id): writer.presentFixed64(id, field: 13)
        case .pin(let pin): writer.part(pin, field: 50)
        case .unpin(let key): writer.presentBytes(key, field: 51)
        case .steer(let change): writer.part(WrittenOverride(change), field: 55)
        case .lock(let change): writer.part(WrittenLockCommand(change), field: 60)
        }
        return writer.bytes
    }

    /// Reads a command that a leader wrote.
    ///
    /// - Throws: ``ProtobufError`` if the bytes are malformed or from a newer release.
    public init(protobuf bytes: [UInt8]) throws(ProtobufError) {
        var reader = ProtobufReader(bytes)
        var command: Command?
        var addresses: [ReportedAddress] = []
        var (aside, answer): (Command?, Command?)
        while let field = try reader.nextField() {
            switch field.number {
            case 1: command = .join(try reader.part(field))
            case 2: command = (try reader.part(field) as Removal).command
            case 3:
                try reader.skip(field)
                command = .flush
            case 4:
                try reader.skip(field)
                command = .newEpoch
            case 5: command = .split(try reader.part(field))
            case 6: command = .arrange(try reader.part(field))
            case 7:
                let change: Override = try reader.part(field)
                command = .replicate(change.mark, change.replicas)
            case 8: command = .admit(try reader.part(field))
            case 9: command = (try reader.part(field) as HandOffBeginning).command
            case 10: command = .switchHandOff(try reader.fixed64(field))
            case 11: command = .endHandOff(try reader.fixed64(field))
            case 12: command = .abortHandOff(try reader.fixed64(field))
            case 13: command = .beginCold(try reader.fixed64(field))
            case 14:
                try reader.expectRoom(in: addresses.count, limit: HashRing.memberLimit, field)
                addresses.append(try reader.part(field))
            case 15: aside = (try reader.part(field) as Flush).command
            case 16: answer = .answer(softly: try reader.bool(field))
            case 17:
                let mode = UInt8(exactly: try reader.varint(field)).flatMap(FollowMode.init)
                answer = mode.map { .followMode($0) }
            case 18: command = (try reader.part(field) as Followed).command
            case 19: command = .beginCrossing(asOf: try reader.varint(field))
            case 20: command = .endCrossing(asOf: try reader.varint(field))
            case 32:
                // An unknown setting from a later release counts as `keep`.
                let code = UInt8(exactly: try reader.varint(field))
                answer = .afterOutage(code.flatMap { AfterOutage(rawValue: $0) } ?? .keep)
            case 33: command = (try reader.part(field) as WrittenDiscarding).command
            case 34:
                let routing = UInt8(exactly: try reader.varint(field)).flatMap(ClientRouting.init)
                aside = .clientRouting(routing ?? .unknown)
            case 35: aside = .retire(NodeID(try reader.fixed64(field)))
            case 36: command = (try reader.part(field) as BackupChange).command
            case 37: command = (try reader.part(field) as WrittenBackupReport).command
            case 38: aside = .directClients(at: NodeID(try reader.fixed64(field)))
            case 39: answer = try reader.bool(field) ? .raiseGuestLimit : nil
            case 40: command = .backupRoles(avoiding: (try reader.part(field) as NodeList).nodes)
            case 41: answer = .failOver(fast: try reader.bool(field))
            case 42: answer = .listWitnesses((try reader.part(field) as NodeList).nodes)
            case 43: command = .switchQuickly(try reader.fixed64(field))
            case 44: command = .resumeBackups(on: NodeID(try reader.fixed64(field)))
            case 45: aside = .flushLater(try reader.part(field))
            case 50: command = .pin(try reader.part(field))
            case 51: command = .unpin(try reader.bytes(field, limit: Pin.keyBytes))
            case 55:
                let written: WrittenOverride = try reader.part(field)
                command = written.change.map { .steer($0) }
            case 60:
                let written: WrittenLockCommand = try reader.part(field)
                command = written.command.map { .lock($0) }
            default: try reader.skip(field)
            }
        }
        guard let command else { throw .missingField(field: 1, offset: bytes.count) }
        switch command {
        case .newEpoch where !addresses.isEmpty: self = .tell(addresses)
        case .newEpoch: self = answer ?? command
        case .unpin([]): self = aside ?? command
        default: self = command
        }
    }

    /// Reads a command's proposal time, in milliseconds since 1970; nil if it has none.
    static func date(in bytes: [UInt8]) -> Int64? {
        var reader = ProtobufReader(bytes)
        var date: UInt64?
        do throws(ProtobufError) {
            while let field = try reader.nextField() {
                if field.number == dateField {
                    date = try reader.fixed64(field)
                } else {
                    try reader.skip(field)
                }
            }
        } catch { return nil }
        return date.map { Int64(clamping: $0) }
    }

    /// Encodes the command with its proposal time, a field that older releases skip.
    func protobuf(unixMilliseconds: Int64) -> [UInt8] {
        var writer = ProtobufWriter(capacity: 16)
        writer.presentFixed64(UInt64(clamping: unixMilliseconds), field: Self.dateField)
        return protobuf + writer.bytes
    }

    private static var dateField: Int { 70 }
}

private struct Flush: ProtobufMessage {
    static var blank: Flush { Flush(prefixes: [], sweptThrough: 0) }

    var prefixes: [[UInt8]]
    var sweptThrough: UInt64

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(
            1, &prefixes, limit: PrefixFlush.limit, length: PrefixFlush.prefixLimit)
        try fields.varint(2, &sweptThrough)
    }

    var command: Command { .flushPrefixes(prefixes, sweptThrough: sweptThrough) }
}

private struct BackupChange: ProtobufMessage {
    static var blank: BackupChange { BackupChange(added: [], removed: []) }

    var added, removed: [[UInt8]]
    var isAutomatic = false

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &added, limit: BackupList.limit, length: BackupList.prefixLimit)
        try fields.bytes(2, &removed, limit: BackupList.limit, length: BackupList.prefixLimit)
        try fields.bool(3, &isAutomatic)
    }

    var command: Command {
        isAutomatic
            ? .backUpSessions(adding: added, removing: removed)
            : .backUp(adding: added, removing: removed)
    }
}

private struct NodeList: ProtobufMessage {
    static var blank: Self { Self(nodes: []) }

    var nodes: [NodeID]

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.ids(1, &nodes, limit: HashRing.memberLimit)
    }
}

private struct WrittenBackupReport: ProtobufMessage {
    static var blank: Self { Self(owner: NodeID(0), report: BackupReport(id: 0, .complete)) }

    var owner: NodeID
    var report: BackupReport

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &owner)
        try fields.varint(2, &report.id)
        try fields.code(3, &report.status)
        try fields.id(4, &report.node)
        try fields.parts(5, &report.counts, limit: BackupList.limit)
    }

    var command: Command { .backup(report, of: owner) }
}

private struct Followed: ProtobufMessage {
    static var blank: Followed { Followed(function: .xxh3, homes: .none) }

    var function: PositionFunction
    var homes: ClientHomes

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &function)
        try fields.part(2, &homes)
    }

    var command: Command { .follow(function, homes) }
}

private struct HandOffBeginning: ProtobufMessage {
    static var blank: HandOffBeginning { HandOffBeginning() }

    var arcs: [Arc] = []
    var (source, target) = (NodeID(0), NodeID(0))
    var (reason, percent) = (UInt64(0), UInt64(0))

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.parts(1, &arcs, limit: HandOff.arcLimit)
        try fields.id(2, &source)
        try fields.id(3, &target)
        try fields.varint(4, &reason)
        try fields.varint(5, &percent)
    }

    var command: Command {
        .beginHandOff(
            arcs, from: source, to: target, HandOffReason(code: reason, percent: percent))
    }
}

private struct Removal: ProtobufMessage {
    static var blank: Removal { Removal(id: NodeID(0), bootID: 0, departure: 0) }

    var id: NodeID
    var bootID: UInt64
    var departure: UInt64

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &id)
        try fields.varint(2, &bootID)
        try fields.varint(3, &departure)
    }

    /// The decoded command; a removal takes effect even if this release does not know its reason.
    var command: Command {
        let known = UInt8(exactly: departure).flatMap { Departure(rawValue: $0) }
        return .remove(id, bootID: bootID, known ?? .died)
    }
}
