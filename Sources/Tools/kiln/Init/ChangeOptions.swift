import ArgumentParser

/// The options with which `kiln init` changes an existing directory.
struct ChangeOptions: ParsableArguments {
    @Flag(help: "Rewrite the folders from admin/cluster.conf, and say which machines need them.")
    var apply = false

    @Flag(help: "Add the named nodes to the description, and apply it.")
    var add = false

    @Option(
        help: ArgumentHelp(
            "Remove a node from the description, and apply it. May be repeated.", valueName: "node")
    )
    var remove: [String] = []

    @Option(
        help: ArgumentHelp(
            "Give an account a new password; the old one keeps working.", valueName: "account"))
    var newPassword: String?

    @Option(help: ArgumentHelp("End an account's old password.", valueName: "account"))
    var dropOldPassword: String?

    @Flag(help: "Write a new certificate for each node.")
    var renew = false

    @Flag(help: "Convert a directory of an earlier release, as every other change does first.")
    var convert = false

    /// The given options; --add and --remove together replace a node, and count as one.
    private var names: [String] {
        let all = [
            ("--apply", apply), ("--add", add), ("--remove", !remove.isEmpty && !add),
            ("--new-password", newPassword != nil), ("--drop-old-password", dropOldPassword != nil),
            ("--renew", renew), ("--convert", convert),
        ]
        return all.filter(\.1).map(\.0)
    }

    /// The given option; nil for a new cluster.
    var name: String? { names.first }

    func validate() throws {
        guard names.count <= 1 else {
            throw ValidationError("give either \(names[0]) or \(names[1])")
        }
    }

    /// Makes the change, and reports the instructions for it; `settings` are for the added nodes.
    ///
    /// A conversion is reported at once, because it stands even if the change then fails.
    func run(
        in directory: ClusterDirectory, adding nodes: [PlannedNode], with settings: [Setting],
        report: ([String]) throws -> Void
    ) throws {
        if directory.needsConversion {
            try report(convertFolders(in: directory))
            if convert || apply { return }
            try report([""])
        }
        try report(change(directory, adding: nodes, with: settings))
    }

    private func change(
        _ directory: ClusterDirectory, adding nodes: [PlannedNode], with settings: [Setting]
    ) throws -> [String] {
        let description = try directory.readDescription()
        let plan = try description.plan()
        if renew { return try renewCertificates(in: directory, plan) }
        if convert { return ["\(directory.path) needs no conversion."] }
        let removed = try remove.map { try Self.node(named: $0, in: plan) }
        var next = plan
        // A new node may take a removed one's address. With its name it would count as a founder.
        next.nodes.removeAll { old in
            removed.contains(old) && !nodes.contains { $0.name == old.name }
        }
        next.nodes += nodes
        try next.validate()
        return try rewrite(directory, description, removing: removed, adding: nodes, settings)
    }

    private static func node(named name: String, in plan: ClusterPlan) throws -> PlannedNode {
        guard let node = plan.nodes.first(where: { $0.names.contains { $0.text == name } }) else {
            let names = plan.nodes.map(\.name.text).joined(separator: ", ")
            throw ValidationError("--remove takes one of the cluster's nodes: \(names)")
        }
        return node
    }

    private func rewrite(
        _ directory: ClusterDirectory, _ original: ClusterDescription,
        removing removed: [PlannedNode], adding added: [PlannedNode], _ settings: [Setting]
    ) throws -> [String] {
        var description = original
        for node in removed { try description.remove(node) }
        for node in added { description.add(node, settings: settings) }
        let plan = try description.plan()
        let step: ClusterSecrets.PasswordStep? =
            newPassword.map { .new(account: $0) } ?? dropOldPassword.map { .dropOld(account: $0) }
        if let step, !plan.accounts.contains(where: { $0.name == step.account }) {
            throw ValidationError("the description has no such account")
        }
        let changes = try directory.apply(description, after: original, step: step)
        let steps = NextSteps(directory: directory, plan: plan, replacing: changes.withNewTrust)
        return steps.afterApplying(changes) + (newPassword.map(NextSteps.afterNewPassword) ?? [])
    }

    private func renewCertificates(
        in directory: ClusterDirectory, _ plan: ClusterPlan
    ) throws -> [String] {
        guard !plan.isTrusted else {
            throw ValidationError("a cluster on a trusted network has no certificates to renew")
        }
        try directory.renew(plan)
        return NextSteps(directory: directory, plan: plan).afterRenewing
    }

    private func convertFolders(in directory: ClusterDirectory) throws -> [String] {
        let conversion = try Conversion(directory, directory.readDescription().plan())
        try conversion.plan.validate()
        let changes = try directory.convert(conversion)
        return NextSteps(directory: directory, plan: conversion.plan).afterConverting(changes)
    }
}
