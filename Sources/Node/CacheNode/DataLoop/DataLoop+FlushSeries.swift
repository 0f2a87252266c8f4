// Reads further `noreply` flushes from a connection that waits in a `FlushStream`.
internal import CLinux
internal import Glibc
internal import MemcacheProtocol
internal import NodeTransport

extension DataLoop {
    /// Handles the epoll `events` of a connection that is in a stream.
    mutating func receiveInStream(_ connection: ConnectionPointer, _ events: UInt32) {
        guard connection.state.openFlushes != nil else {
            return clients.receiveInStream(connection, events, &router)
        }
        // Reading an EOF would close the connection before its flushes and buffered commands end.
        guard events == EPOLLIN.rawValue, connection.pointee.input.count == 0 else {
            return stopReadingAhead(connection)
        }
        receive(connection)
    }

    /// Starts the next command if it is a flush that may join the stream; otherwise returns false.
    mutating func parseFurtherFlush(_ window: Int) -> Bool {
        let connection = windows[window].connection
        guard connection.state.openFlushes != nil else { return false }
        guard !batch.isFull else {
            runBatch()
            return true
        }
        let slot = batch.commandCount
        guard case .complete = parseLine(window, into: slot),
            isSilentFlush(batch.commands[slot], window)
        else {
            stopReadingAhead(connection)
            return false
        }
        appendNode(window, slot)
        return true
    }

    /// Returns true if a command is an immediate `noreply` flush that its client may send.
    private func isSilentFlush(_ command: MemcacheProtocol.Command, _ window: Int) -> Bool {
        let (connection, bytes) = (windows[window].connection, windows[window].bytes)
        let isFlush =
            command.verb == .delete
            ? traffic.allowsWildcardDeletes && command.deletesPrefix(in: bytes)
            : command.verb == .flushAll && command.exptime <= 0
        return isFlush && command.noreply
            && connection.state.access.limits?.refusal(of: command, in: bytes, isContinuing: false)
                == nil
    }

    private func stopReadingAhead(_ connection: ConnectionPointer) {
        connection.state.openFlushes?.readsAhead = false
        clients.setInterest(connection, connection.state.interest)
    }
}
