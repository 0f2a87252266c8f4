// Reports of Kiln-specific commands, as JSON or as a table.
public import ToolClient
public import Primitives

/// A node's reply to a `kiln` admin command, printable as a table or as JSON.
public struct ClusterReport: Report {
    /// Identifies an admin command, and so determines how its reply is decoded.
    public struct Kind: Sendable {
        let answer: any ClusterAnswer.Type
        /// True if the answer begins with the cluster, its epoch and its leader.
        var hasHead = false
        var filter: EventFilter?
        /// The kind of the command, for the choice of its server.
        public var purpose = ServerChoice.Purpose.reading

        /// `kiln members`.
        public static let members = Kind(answer: MembersAnswer.self, hasHead: true)
        /// `kiln ring`.
        public static let ring = Kind(answer: RingAnswer.self, hasHead: true)
        /// `kiln ring locate`.
        public static let locations = Kind(answer: LocationsAnswer.self)
        /// `kiln raft`.
        public static let raft = Kind(answer: RaftAnswer.self, hasHead: true)
        /// `kiln locks`.
        public static let locks = Kind(answer: LocksAnswer.self, hasHead: true)
        /// `kiln rebalance`.
        public static let rebalancing = Kind(answer: RebalancingAnswer.self, hasHead: true)
        /// `kiln failover`.
        public static let failover = Kind(answer: FailoverAnswer.self)
        /// `kiln backup`.
        static let backup = Kind(answer: BackupAnswer.self)
        /// `kiln after-outage`.
        public static let afterOutage = Kind(answer: AfterOutageAnswer.self)
        /// `kiln clients`.
        public static let clients = Kind(answer: ClientsAnswer.self)
        /// `kiln follow`.
        public static let follow = Kind(answer: FollowAnswer.self)
        /// `kiln config running`.
        public static let settings = Kind(answer: SettingsAnswer.self)
        /// `kiln usage`.
        public static let usage = Kind(answer: UsageAnswer.self)
        /// `kiln flush`.
        public static let flush = Kind(answer: FlushAnswer.self, purpose: .changing)
        /// `kiln leave`.
        public static let leaving = Kind(answer: LeavingAnswer.self, purpose: .oneNode)
        /// `kiln leave --dry-run`.
        public static let stopPlan = Kind(answer: StopPlanAnswer.self, purpose: .oneNode)
        /// Any command that changes the cluster's state and replies with the resulting epoch.
        public static let change = Kind(answer: ChangeAnswer.self, purpose: .changing)
        /// `kiln hotkeys`.
        public static let hotKeys = Kind(answer: HotKeysAnswer.self)
        /// `kiln why`.
        public static let why = Kind(answer: WhyAnswer.self)

        /// Returns the report kind for `kiln events`, limited to the events that match `filter`.
        public static func events(_ filter: EventFilter) -> Kind {
            Kind(answer: EventsAnswer.self, filter: filter)
        }
    }

    /// The node's JSON reply, minus any events that the event filter removed.
    public let json: JSONText
    private let head: ClusterHead?
    private var answer: any ClusterAnswer

    /// Parses a node's answer.
    public init(_ kind: Kind, _ answer: [UInt8], server: ServerTarget) throws(ConsoleError) {
        var answer = answer
        if let filter = kind.filter {
            let events = try EventsAnswer(json: answer, from: server).events
            answer = filter.filtered(answer, events)
        }
        json = .written(answer)
        head = kind.hasHead ? try ClusterHead(json: answer, from: server) : nil
        self.answer = try kind.answer.init(json: answer, from: server)
    }

    /// Adds the columns that only a wide table has.
    public mutating func widen() { answer.widen() }

    /// Shortens the keys in the table, for a terminal of this width.
    public mutating func fit(to columns: Int) { answer.fit(to: columns) }

    /// Shows nodes by their names in the table; the JSON keeps their addresses.
    public mutating func use(_ names: MemberNames) { answer.use(names) }

    /// Returns the summary lines followed by the table.
    public func table(styled: Bool) -> String {
        answer.text(after: head?.heading ?? [], styled: styled)
    }
}
