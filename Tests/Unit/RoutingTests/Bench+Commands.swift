import DataPlane
import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

extension Bench {
    /// Returns the handle of a connection that already has a reply queue.
    func handle(_ number: ConnectionNumber) -> RoutedConnection {
        var connection = RoutedConnection(1, isPeer: router.replies.isPeer(number))
        connection.queue = number
        return connection
    }

    /// Calls `body` with a text command in the form that the router executes.
    func withCommand<Result>(
        _ text: String, isPart: Bool = false, _ body: (KeyedCommand) -> Result
    ) -> Result {
        withUnsafePointer(to: command(text)) { command in
            Array(text.utf8).withUnsafeBytes { input in
                key(in: text).withUnsafeBytes { key in
                    let (verb, exptime) = (command.pointee.verb, Int32(command.pointee.exptime))
                    let form: KeyedCommand.Form =
                        [.get, .gets, .gat, .gats].contains(verb)
                        ? .retrieval(verb, exptime: exptime, isPart: isPart)
                        : .text(ReceivedCommand(command, in: input, at: 0))
                    return body(KeyedCommand(form, key: key, hash: KeyHash(of: key.bytes)))
                }
            }
        }
    }
}
