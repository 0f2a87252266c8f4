// Validation errors for server lists and topologies that are passed to this module.
public import Primitives

/// An invalid description of a cluster.
public enum PlacementError: Error, Equatable, Sendable {
    /// The list of servers is empty.
    case noServers
    /// The list is longer than a ring allows.
    case tooManyServers(count: Int, limit: Int)
    /// No server in the list has a weight above 0, so none would own anything.
    case noWeight
    /// A weight below 0 or above what the ring allows.
    case weightOutOfRange(server: String, weight: Int, limit: Int)
    /// A port outside 1 through 65535.
    case portOutOfRange(server: String, port: Int)
    /// A host name that is empty or too long.
    case hostLengthOutOfRange(count: Int, limit: Int)
    /// A name, zone or host is empty, too long, or contains a character that is not allowed.
    case invalidName(String)
    /// Two members have the same name, or names with the same hash.
    case duplicateMember(name: String)
    /// The number of points per unit of weight is out of range.
    case virtualNodesOutOfRange(count: Int, limit: Int)
    /// The members' weights would produce too many ring points.
    case tooManyPoints(count: Int, limit: Int)
    /// Range boundaries were given for a ring that places keys by hash.
    case splitsWithoutRanges
    /// Range placement has too many boundaries.
    case tooManySplits(count: Int, limit: Int)
    /// A range boundary is empty or longer than the maximum key length.
    case splitLengthOutOfRange(count: Int, limit: Int)
    /// A range boundary does not sort after the previous one.
    case splitsOutOfOrder(ArcMark)
    /// An epoch is 0, or too large to be encoded in an item version.
    case epochOutOfRange(epoch: UInt64, limit: UInt64)
    /// A rule for hashing keys is malformed or exceeds a limit; the text says how.
    case invalidRule(String)
    /// The homes of the clients' keys are malformed or exceed a limit; the text says how.
    case invalidHomes(String)
    /// A topology has too many overrides.
    case tooManyOverrides(count: Int, limit: Int)
    /// An arc has too many replicas.
    case tooManyReplicas(ArcMark, limit: Int)
    /// A topology has too many arc records.
    case tooManyRecords(count: Int, limit: Int)
    /// The arc records do not cover the whole key space.
    case incompleteRecords
    /// An arc record refers to an epoch outside the range from 1 to the topology's epoch.
    case recordOutOfRange(ArcMark, epoch: UInt64)
    /// Two overrides, or two arc records, refer to the same arc.
    case duplicateMark(ArcMark)
    /// A mark is of the wrong kind: a position under range placement, or a boundary on a hash ring.
    case foreignMark(ArcMark)
    /// A hand-off involves a node that is not a member, or its arcs are invalid.
    case invalidHandOff(id: UInt64)
    /// A backup involves a node that is not a member, or a future epoch.
    case invalidBackup(id: UInt64)
    /// The list of backed-up keys has too many prefixes, or one that is longer than a key.
    case tooManyBackupPrefixes(limit: Int)
    /// There are more hand-offs than members.
    case tooManyHandOffs(count: Int, limit: Int)
    /// A table has too many hot keys.
    case tooManyHotKeys(count: Int, limit: Int)
    /// A message can't be decoded.
    case unreadable(ProtobufError)
}

extension PlacementError: CustomStringConvertible {
    /// A message for logs and the terminal that states the problem, the limit and how to fix it.
    public var description: String {
        switch self {
        case .noServers: "the server list is empty; specify at least one server"
        case .tooManyServers(let count, let limit):
            "too many servers: \(count), the limit is \(limit)"
        case .noWeight: "every server has weight 0; give at least one a weight above 0"
        case .weightOutOfRange(let server, let weight, let limit):
            "the weight of \(server) is \(weight); it must be between 0 and \(limit)"
        case .portOutOfRange(let server, let port):
            "the port of \(server) is \(port); it must be between 1 and 65535"
        case .hostLengthOutOfRange(let count, let limit):
            "a host name is \(count) bytes long; it must be 1 to \(limit) bytes"
        case .invalidRule(let reason): "invalid hashing rule: \(reason)"
        case .invalidHomes(let reason): "invalid homes: \(reason)"
        default: topologyDescription
        }
    }

    /// The description of errors that only a topology can have.
    private var topologyDescription: String {
        switch self {
        case .invalidName(let name):
            "invalid name \"\(name)\": use 1 to \(Member.textLimit) printable ASCII characters,"
                + " without spaces or |"
        case .duplicateMember(let name):
            "member \(name) has the same name or ID as another member; rename one of them"
        case .virtualNodesOutOfRange(let count, let limit):
            "the number of virtual nodes is \(count); it must be between 1 and \(limit)"
        case .tooManyPoints(let count, let limit):
            "the weights need \(count) ring points, but the limit is \(limit); use smaller weights"
        case .splitsWithoutRanges: "range boundaries can be used only with range placement"
        case .tooManySplits(let count, let limit):
            "too many range boundaries: \(count), the limit is \(limit)"
        case .splitLengthOutOfRange(let count, let limit):
            "a range boundary is \(count) bytes long; it must be 1 to \(limit) bytes"
        case .splitsOutOfOrder(let mark): "range boundary \(mark) is duplicated or out of order"
        default: tableDescription
        }
    }

    /// The description of errors in overrides, records and hot keys.
    private var tableDescription: String {
        switch self {
        case .epochOutOfRange(let epoch, let limit):
            "the epoch is \(epoch); it must be between 1 and \(limit)"
        case .tooManyOverrides(let count, let limit):
            "too many overrides: \(count), the limit is \(limit)"
        case .tooManyReplicas(let mark, let limit):
            "the arc at \(mark) has more than \(limit) replicas"
        case .tooManyRecords(let count, let limit):
            "too many arc records: \(count), the limit is \(limit)"
        case .incompleteRecords: "the arc records do not cover all keys"
        case .recordOutOfRange(let mark, let epoch):
            "the arc record at \(mark) (epoch \(epoch)) is out of range for the table's epoch"
        case .duplicateMark(let mark): "duplicate entries for the arc at \(mark)"
        case .foreignMark(let mark): "\(mark) does not identify an arc in this kind of ring"
        case .invalidHandOff(let id): "hand-off \(id) is inconsistent with the routing table"
        case .invalidBackup(let id): "backup \(id) is inconsistent with the routing table"
        case .tooManyBackupPrefixes(let limit):
            "at most \(limit) prefixes can be backed up, and none may be longer than a key"
        case .tooManyHandOffs(let count, let limit):
            "too many hand-offs: \(count) for \(limit) members"
        case .tooManyHotKeys(let count, let limit):
            "too many hot keys: \(count), the limit is \(limit)"
        case .unreadable(let error): "cannot decode the topology: \(error)"
        default: "cannot build the ring"
        }
    }
}
