import Console
import Platform
import Primitives

/// The items that nodes took along when the cluster went on without them.
///
/// Such a node may have hung, been cut off, or stopped with a memory file. When it returns, it
/// keeps every item whose key has not changed in Kiln. No dump lists those items, so no pass can
/// delete the stale ones. The cluster must therefore discard them before the last pass.
struct AbsentItems {
    /// The field of `kiln.placement.v1.Topology` that lists the previous owners.
    private static let previousOwnersField = 7

    /// The time since which such items have been known to exist; nil if there are none.
    private(set) var since: Double?
    /// The reason why they have not been discarded.
    private(set) var reason = ""

    /// Asks all nodes to discard such items, and finds out whether any remain.
    ///
    /// `epoch` is that of the routing table by which all nodes serve.
    mutating func discard(on nodes: [Server], epoch: Int) throws(MigrationError) {
        var reasons: [String] = []
        for node in nodes {
            if let reason = try Self.discard(on: node, epoch: epoch) { reasons.append(reason) }
        }
        since = reasons.isEmpty ? nil : since ?? now()
        reason = reasons.first ?? ""
    }

    /// Returns the reason why items of one node's keys may still come back; nil if none can.
    private static func discard(on node: Server, epoch: Int) throws(MigrationError) -> String? {
        struct Answer: Decodable {
            let epoch: Int
            let complete: Bool
        }
        do throws(MigrationError) {
            let answer = try node.askKiln("discard-absent", for: Answer.self)
            return answer.complete && answer.epoch >= epoch ? nil : "its keys are moving back"
        } catch {
            guard case .refused = error else { throw error }
            return try mayExist(accordingTo: node) ? error.description : nil
        }
    }

    /// Returns false if a node's routing table, which `--redact-keys` can hide, has no lost node.
    private static func mayExist(accordingTo node: Server) throws(MigrationError) -> Bool {
        struct Answer: Decodable { let topology: String }
        do throws(MigrationError) {
            let answer = try node.askKiln("ring table", for: Answer.self)
            return listsPreviousOwners(hexadecimal: answer.topology)
        } catch {
            guard case .refused = error else { throw error }
            return true
        }
    }

    /// Returns true if a routing table has previous owners, or cannot be read.
    private static func listsPreviousOwners(hexadecimal text: String) -> Bool {
        guard let bytes = [UInt8](hexadecimal: text.utf8) else { return true }
        var reader = ProtobufReader(bytes)
        do throws(ProtobufError) {
            while let field = try reader.nextField() {
                if field.number == previousOwnersField { return true }
                try reader.skip(field)
            }
            return false
        } catch { return true }
    }
}
