// `kiln restart member NAME`, with which an administrator of one node restarts another.
internal import ControlPlane
internal import Logging
internal import NodeTransport
internal import Primitives
internal import Routing
internal import SWIM

/// Relays an order to restart in place over the link between two control threads.
///
/// The order names a process, so a late or repeated one does not restart its successor.
enum RemoteRestart {
    /// Sends the order, and answers at once; the member's `kiln restart status` shows the result.
    static func order(_ name: String, _ request: ControlRequest, _ control: ControlThread) {
        let swim = control.instance.swim
        let live = [swim.myself] + swim.members.filter(\.status.isLive)
        guard let known = live.first(where: { $0.metadata.name == name }) else {
            return control.refuse(request, "there is no running member of that name")
        }
        let message = Message(
            sender: swim.id, bootID: control.cluster.bootID,
            cluster: control.instance.identity.cluster, receiver: known.id,
            body: .restartOrder(bootID: known.bootID))
        if known.id == swim.id {
            receive(message, control)
        } else {
            control.sendStream(message, to: known.metadata.peer)
        }
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("restarting", name)
        control.answer(request, json)
    }

    /// Carries out a message if it orders this process to restart.
    static func receive(_ message: Message, _ control: ControlThread) {
        guard case .restartOrder(control.cluster.bootID) = message.body,
            message.receiver == control.instance.id,
            message.cluster == control.instance.identity.cluster
        else { return }
        control.node.logger.notice(
            "an administrator asks for a restart through \(control.name(of: message.sender))")
        control.node.askToRestart()
    }
}
