// The state of the near nodes. A large fleet always has a machine that is slow or gone, so those
// are only named. A machine whose programs lack a cache gets a warning.
internal import Coherence
internal import Placement
internal import Primitives

extension StatusFacts {
    /// Says whether the near nodes serve their machines; empty if none is known.
    var nearNodes: [StatusCheck] {
        guard !fleet.isEmpty else { return [] }
        let warnings =
            refusedLogins + failedRequests(on: fleet.guests) + unreachedOwners
            + warn(
                of: .connectionLimit, among: fleet.guests,
                "The connection limit is nearly reached on",
                "Further connections are refused there. Raise -c or the limit on open files, or"
                    + " use fewer connections.")
            + warn(
                of: .badServerList, among: fleet.guests,
                "The setting servers lists retired or foreign nodes on",
                "The next start may fail or reach another cluster. `kiln status` at the near"
                    + " node's socket names them.")
        let isQuiet = warnings.isEmpty && !fleet.guests.isEmpty
        return (isQuiet ? [.ok("No connected near node reports a problem.")] : warnings) + remarks
    }

    /// The warning about near nodes of 0.5.0 that have joined as members.
    var nearMembers: [StatusCheck] {
        let names = topology?.members.filter(\.isNear).map(\.name) ?? []
        guard !names.isEmpty else { return [] }
        let state = names.count == 1 ? "is still a member" : "are still members"
        return [
            .warning(
                "\(Self.count(names.count, "near node")) \(state): \(Self.list(names)).",
                "This release cannot run there. On each machine, \(Member.nearUpgradeStep).")
        ]
    }

    private var refusedLogins: [StatusCheck] {
        guard !fleet.refusals.isEmpty else { return [] }
        let owners = Self.list(Array(Set(fleet.refusals.map(\.owner))))
        return [
            .warning(
                "Logins are refused for \(Self.machines(Set(fleet.refusals.map(\.machine)))).",
                "The account or password there does not match the accounts file of \(owners)."
                    + " Correct the near node's password file, or correct the accounts file and"
                    + " reload it.")
        ]
    }

    /// The warnings about the links that are lost for another reason than a refused login.
    private var unreachedOwners: [StatusCheck] {
        let refusing = Dictionary(grouping: fleet.refusals, by: \.guest)
        let lost = cuts(from: fleet.guests).filter { guest, owner in
            guest.id.flatMap { refusing[$0] }?.contains { $0.owner == owner.name } != true
        }
        guard !lost.isEmpty else { return [] }
        let pairs = Self.list(lost.map { "\($0.from.name) cannot reach \($0.to.name)" })
        let targets = Set(lost.map(\.to.name))
        let full = nodes.filter {
            $0.concerns.contains(.connectionLimit) && targets.contains($0.name)
        }
        let cure =
            full.isEmpty
            ? "Check the firewalls and the network for the client ports. `kiln status` at the"
                + " near node's socket gives the error."
            : "The connection limit is nearly reached on \(Self.names(full)), so raise -c there."
        return [
            .warning(
                "Some near nodes cannot reach all nodes.",
                "\(pairs). Those requests fail, unless they go through another node. \(cure)")
        ]
    }

    private var remarks: [StatusCheck] {
        var checks: [StatusCheck] = []
        if !fleet.banned.isEmpty {
            checks.append(
                .ok(
                    "Copies are withheld from \(Self.machines(fleet.banned)).",
                    "Writes have waited too long for answers from there. Look for a CPU limit,"
                        + " swapping or packet loss. Such a ban lasts from 10 to 160 seconds."))
        }
        if !fleet.vanished.isEmpty {
            checks.append(
                .ok(
                    "The connection was lost to \(Self.machines(fleet.vanished)).",
                    "A near node that ends without an orderly stop is named for ten minutes, or"
                        + " until it returns."))
        }
        return checks
    }

    private static func machines(_ machines: Set<GuestMachine>) -> String {
        list(machines.map(\.text))
    }
}
