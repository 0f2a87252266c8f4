// The members of a cluster. Members change one at a time, so any old majority overlaps any new one
// and two leaders cannot be elected independently (dissertation section 4.1). The only voter may
// also promote two learners at once; RaftInstance+Membership.swift explains why that is safe.

public import Primitives

extension RaftInstance {
    /// The members of the Raft cluster: voters, and learners that receive the log but do not vote.
    public struct Configuration: Equatable, Sendable {
        /// The members that vote in elections and count toward commits, in ascending order.
        public private(set) var voters: [NodeID]
        /// The members that get the log and have no vote (section 4.2.1), in ascending order.
        public private(set) var learners: [NodeID]

        /// Creates a configuration.
        ///
        /// Duplicates are removed. A member that appears in both lists becomes a voter.
        public init(voters: [NodeID] = [], learners: [NodeID] = []) {
            self.voters = Self.ascending(voters)
            let own = self.voters
            self.learners = Self.ascending(learners.filter { !own.contains($0) })
        }

        private static func ascending(_ members: [NodeID]) -> [NodeID] {
            var result: [NodeID] = []
            for member in members.sorted() where result.last != member { result.append(member) }
            return result
        }

        /// All members, voters first.
        public var members: [NodeID] { voters + learners }

        /// True if no member can be added, because no server would read a longer list.
        public var isFull: Bool { voters.count + learners.count >= WireLimits.members }

        /// The number of voters that make a majority.
        public var quorum: Int { voters.count / 2 + 1 }

        /// Returns true if a majority of the voters is among `nodes`; false if there are no voters.
        public func isQuorum(_ nodes: [NodeID]) -> Bool {
            voters.count { nodes.contains($0) } >= quorum
        }

        /// The highest value that a majority of the voters has reached, or nil without voters.
        func quorumValue<Value: Comparable>(_ value: (NodeID) -> Value) -> Value? {
            let descending = voters.map(value).sorted(by: >)
            return descending.isEmpty ? nil : descending[quorum - 1]
        }

        /// Returns the configuration after `change`; nil if it changes nothing, leaves no voter or
        /// adds a member too many.
        public func applying(_ change: MembershipChange) -> Configuration? {
            let node = change.node
            let isVoter = voters.contains(node)
            let isLearner = learners.contains(node)
            let otherVoters = voters.filter { $0 != node }
            let otherLearners = learners.filter { $0 != node }
            switch change {
            case .addLearner:
                guard !isVoter, !isLearner, !isFull else { return nil }
                return Configuration(voters: voters, learners: learners + [node])
            case .promote:
                guard isLearner else { return nil }
                return Configuration(voters: voters + [node], learners: otherLearners)
            case .demote:
                guard isVoter, !otherVoters.isEmpty else { return nil }
                return Configuration(voters: otherVoters, learners: learners + [node])
            case .remove:
                guard isLearner || (isVoter && !otherVoters.isEmpty) else { return nil }
                return Configuration(voters: otherVoters, learners: otherLearners)
            }
        }
    }

    /// One configuration change, which adds or removes at most one voter.
    public enum MembershipChange: Equatable, Sendable {
        /// Adds a learner.
        case addLearner(NodeID)
        /// Makes a caught-up learner a voter.
        ///
        /// The learner must have a disk. Otherwise a restart could lose entries that a commit
        /// depends on.
        case promote(NodeID)
        /// Makes a voter a learner.
        case demote(NodeID)
        /// Removes a member.
        case remove(NodeID)

        /// The member that is added, promoted, demoted or removed.
        public var node: NodeID {
            switch self {
            case .addLearner(let node), .promote(let node), .demote(let node), .remove(let node):
                node
            }
        }
    }
}
