// The state machine of one connection. Every change of its state is a method in this file.
//
//     login ◀──▶ commands ◀──▶ swallowing, uploading, streaming
//     login ◀──▶ streaming          while another thread checks a password
//     any phase ──▶ closing ──▶ closed
//
// In any phase the connection may also be blocked: by replies that the client has not read, or by
// a pause. The machine does no I/O. Its methods return actions, which the event loop carries out.
internal import CLinux
internal import Glibc
internal import MemcacheProtocol
internal import NodeTransport
internal import Routing

/// The phase, backpressure, timeouts and account of a connection.
///
/// Times are whole seconds of the node's clock.
struct ConnectionState: ~Copyable {
    /// The meaning of the connection's next input.
    ///
    /// The loop checks the phase several times per command, so no case holds a reference that would
    /// be counted. The state machine allocates the pointers, and frees them when the phase ends.
    enum Phase {
        /// Waiting for a login; `isChallenged` is true if a SASL challenge is unanswered.
        case login(isChallenged: Bool)
        /// Between commands, or inside a command line or a short data block.
        case commands
        /// Discarding the data block of a rejected command.
        case swallowing(bytesLeft: Int)
        /// Inside a data block that is received straight into storage.
        case uploading(UnsafeMutablePointer<PendingUpload>)
        /// Sending a ``ReplyStream``; the next command waits until the stream ends.
        case streaming(UnsafeMutablePointer<any ReplyStream>)
        /// Closing as soon as the pending replies are sent.
        case closing(Interrupted?, CloseReason)
        /// Closed; the memory is freed once the current iteration has run its commands.
        case closed(CloseReason)
    }

    /// The upload or stream that was in progress when the connection began to close.
    enum Interrupted {
        case upload(UnsafeMutablePointer<PendingUpload>)
        case stream(UnsafeMutablePointer<any ReplyStream>)
    }

    /// The part of a command that has arrived so far.
    struct PartialCommand {
        /// The total size in bytes, if known from the command line.
        var neededBytes = 0
        /// The state of a multi-key `get` or `gat` that is too long to parse and answer at once.
        var retrieval: LongRetrieval?
        /// The time at which the command began; 0 if there is no partial command.
        var startSecond: UInt32 = 0
    }

    /// True if the connection comes from another node.
    private(set) var isPeer: Bool
    private(set) var phase: Phase
    private(set) var detectedProtocol: DetectedProtocol
    private(set) var partial = PartialCommand()
    /// The replies that the socket has not taken yet.
    private(set) var output: UnsafeMutablePointer<PendingOutput>?
    /// True while the router has a reason to pause the connection.
    private(set) var isPaused = false
    /// True if the connection's input is already part of this iteration's batch.
    private(set) var isBatched = false
    /// True if buffered commands wait for the next iteration; the socket is not read until then.
    private(set) var hasYielded = false
    /// True if the client closed its sending side during a stream.
    private var hasFinishedSending = false
    /// True if the client closed its sending side during a pause.
    private(set) var hasHungUp = false
    /// True while input is being read that was delayed by a stall or by a long wait for a buffer.
    var isBehindStall = false
    /// True from a long wait for a buffer until the waiting value is parsed.
    private(set) var hasWaitedForBuffer = false
    /// True once the client has sent a command that may change an item.
    private(set) var hasWritten = false
    /// True for one of Kiln's own commands, which drops no write silently (`kiln tool`).
    var isTool = false
    /// True once the client has sent anything other than a TLS handshake.
    private(set) var hasSpoken = false
    /// The time of the last received bytes.
    private(set) var lastActiveSecond: UInt32
    /// The deadline for TLS and login; 0 once both are done.
    private var admissionSecond: UInt32
    private(set) var access: ClientAccess

    /// Creates the state of a new connection; a peer's has neither login nor a pending handshake.
    init(
        isPeer: Bool = false, speaking spoken: ClientProtocol = .ascii, logsIn: Bool = false,
        startsTLS: Bool = false, trustsLocalUsers: Bool = true, at second: UInt32
    ) {
        self.isPeer = isPeer
        phase = logsIn ? .login(isChallenged: false) : .commands
        detectedProtocol = DetectedProtocol(spoken)
        lastActiveSecond = second
        admissionSecond = logsIn || startsTLS ? second + Self.admissionSeconds : 0
        access = ClientAccess(requiresLogin: logsIn, trustsLocalUsers: trustsLocalUsers)
    }

    @inline(__always)
    var readsCommands: Bool { if case .commands = phase { true } else { false } }
    var isLoggingIn: Bool { if case .login = phase { true } else { false } }
    var isSwallowing: Bool { if case .swallowing = phase { true } else { false } }
    @inline(__always)
    var isStreaming: Bool { if case .streaming = phase { true } else { false } }
    @inline(__always)
    var isClosing: Bool { if case .closing = phase { true } else { false } }
    @inline(__always)
    var isClosed: Bool { if case .closed = phase { true } else { false } }

    /// The large value that is being received.
    @inline(__always)
    var upload: UnsafeMutablePointer<PendingUpload>? {
        if case .uploading(let upload) = phase { upload } else { nil }
    }

    /// The reply that is being streamed.
    var stream: UnsafeMutablePointer<any ReplyStream>? {
        if case .streaming(let stream) = phase { stream } else { nil }
    }
}

// MARK: Socket events

extension ConnectionState {
    /// The loop's response to an epoll event.
    enum EventAction {
        case ignore
        case close
        /// Send more of ``output``.
        case send
        /// Read input and execute it.
        case receive
        /// Buffer more of a long retrieval, which the client may send whole before it reads.
        case receiveRest
        /// Discard input, read a further flush, or notice a disconnect during a stream.
        case receiveInStream
        /// Watch a paused connection only for a hang-up; most paused clients cause no event.
        case watchPaused
    }

    /// Returns the action for the epoll `events` of the connection's socket.
    @inline(__always)
    func action(for events: UInt32) -> EventAction {
        let failure = EPOLLHUP.rawValue | EPOLLERR.rawValue
        if isClosed { return .ignore }
        if isBlocked {
            let isWritable = events & (EPOLLOUT.rawValue | failure) != 0
            if output != nil { return isWritable ? .send : .receiveRest }
            // A client that has gone may have left writes, which are read after the pause.
            return isWritable && isPeer ? .close : .watchPaused
        }
        if isStreaming { return .receiveInStream }
        // The client can no longer read its replies, and epoll would keep reporting the error.
        if isClosing && events & EPOLLERR.rawValue != 0 { return .close }
        return events & (EPOLLIN.rawValue | failure) != 0 ? .receive : .ignore
    }

    /// The interest in nothing; with 0, epoll would report a closed socket in every iteration.
    static var noInterest: UInt32 { EPOLLONESHOT.rawValue }

    /// The events for epoll to watch.
    var interest: UInt32 {
        if output != nil {
            return EPOLLOUT.rawValue | (partial.retrieval == nil ? 0 : EPOLLIN.rawValue)
        }
        if isPaused { return hasHungUp ? Self.noInterest : EPOLLRDHUP.rawValue }
        guard let stream else { return EPOLLIN.rawValue }
        if hasFinishedSending { return 0 }
        if stream.pointee.discardsInput { return EPOLLIN.rawValue }
        if openFlushes != nil { return EPOLLIN.rawValue | EPOLLRDHUP.rawValue }
        return stream.pointee.watchesClient ? EPOLLRDHUP.rawValue : 0
    }
}

// MARK: Input

extension ConnectionState {
    /// Records that bytes have arrived.
    @inline(__always)
    mutating func noteInput(at second: UInt32) { (lastActiveSecond, hasSpoken) = (second, true) }

    /// Records that the client has sent a command that may change an item.
    @inline(__always)
    mutating func noteWrite() { hasWritten = true }

    /// Decides the protocol by the connection's first byte.
    mutating func detectProtocol(firstByte: UInt8) {
        detectedProtocol = firstByte == BinaryHeader.requestMagic ? .binary : .text
        hasSpoken = true
    }

    /// Records that the next command is incomplete, with its total size, or 0 if that is unknown.
    @inline(__always)
    mutating func awaitCommand(bytes: Int) { partial.neededBytes = bytes }

    /// Records that the next input continues a retrieval's line, or with nil, that it does not.
    @inline(__always)
    mutating func continueRetrieval(_ retrieval: LongRetrieval?) { partial.retrieval = retrieval }

    /// Records that the connection's input is part of this iteration's batch.
    @inline(__always)
    mutating func enterBatch() { isBatched = true }

    /// Records that the batch has run, and updates the start time of the partial command.
    ///
    /// - Parameters:
    ///   - hasRest: True if unparsed bytes remain.
    ///   - hasParsed: True if some bytes were parsed, so the remainder is a new command.
    ///   - second: The current time.
    @inline(__always)
    mutating func leaveBatch(hasRest: Bool, hasParsed: Bool, at second: UInt32) {
        if hasParsed { hasWaitedForBuffer = false }
        isBatched = false
        if !hasRest && readsCommands {
            partial.startSecond = 0
        } else if partial.startSecond == 0 || hasParsed && readsCommands {
            // Avoid 0, which means "no partial command".
            partial.startSecond = second | 1
        }
    }

    /// Gives the partial command its whole time again, because the node has kept it waiting.
    mutating func restartCommandTimeout(at second: UInt32) { partial.startSecond = second | 1 }

    /// Leaves the remaining commands for the next iteration.
    mutating func yieldTurn() { hasYielded = true }

    /// Schedules buffered commands; returns false if they cannot run or are scheduled already.
    mutating func scheduleCommands() -> Bool {
        guard !isStreaming, !isBatched, !hasYielded else { return false }
        hasYielded = true
        return true
    }

    /// Ends the wait for the next iteration.
    mutating func endYield() { hasYielded = false }

    /// True if buffered commands may join the batch.
    var mayEnterBatch: Bool { !isClosed && !isBatched && !isBlocked && !isStreaming }

    /// True if the connection cannot accept more input now.
    var isBusy: Bool { isBlocked || hasYielded || isStreaming }
}

// MARK: Data blocks

extension ConnectionState {
    /// Starts discarding the data block of a rejected command, unless the connection is closing.
    mutating func beginSwallowing(bytes: Int) {
        if readsCommands { phase = .swallowing(bytesLeft: bytes) }
    }

    /// Discards the received part of a rejected command's data block.
    ///
    /// - Returns: The number of bytes discarded, and whether the block is well formed so far. If
    ///   its terminator is missing, the following input cannot be parsed.
    mutating func swallow(_ bytes: UnsafeRawBufferPointer) -> (count: Int, isWhole: Bool) {
        guard case .swallowing(let left) = phase else { return (0, true) }
        let part = min(left, bytes.count)
        phase = part == left ? .commands : .swallowing(bytesLeft: left - part)
        // Binary protocol values have no line terminator.
        guard part > left - 2, !isPeer, detectedProtocol == .text else { return (part, true) }
        return (part, (left < 2 || bytes[left - 2] == 13) && (part < left || bytes[left - 1] == 10))
    }

    /// Stops discarding, because the data block ends with a peer's frame.
    mutating func endSwallowing() {
        if isSwallowing { phase = .commands }
    }

    /// Starts receiving a large value directly into storage.
    mutating func beginUpload(_ upload: consuming PendingUpload) {
        precondition(readsCommands, "an upload began outside a command")
        let pointer = UnsafeMutablePointer<PendingUpload>.allocate(capacity: 1)
        pointer.initialize(to: upload)
        phase = .uploading(pointer)
    }

    /// Ends the upload and returns it, if it has arrived in full.
    ///
    /// Without its terminator the connection closes, since more of the value may follow.
    mutating func finishUpload() -> PendingUpload? {
        guard let upload, upload.pointee.isComplete else { return nil }
        phase = upload.pointee.hasTerminator ? .commands : .closing(nil, .error)
        defer { upload.deallocate() }
        return upload.move()
    }
}

// MARK: Backpressure

extension ConnectionState {
    /// The loop's next step after something that held a connection up has ended.
    enum NextStep {
        /// Keep waiting for the client to read.
        case wait
        case close
        /// Watch only for a hang-up until the pause ends.
        case stayPaused
        /// Produce more of the stream.
        case stream
        /// Run the buffered commands, and read more.
        case read
    }

    /// True if no commands may run, because replies are unread or the connection is paused.
    @inline(__always)
    var isBlocked: Bool { output != nil || isPaused }

    /// Stops executing commands until the router resumes the connection.
    mutating func pause() { isPaused = true }

    /// Records that the client of a paused connection has closed its sending side.
    mutating func noteHangUp() { hasHungUp = true }

    /// Records a long wait for a buffer, during which a hang-up may have stayed behind the value.
    mutating func noteLongWaitForBuffer() {
        if !hasHungUp { (isBehindStall, hasWaitedForBuffer) = (true, true) }
    }

    /// Ends the pause.
    mutating func resume(at second: UInt32) {
        isPaused = false
        lastActiveSecond = second
    }

    /// Blocks the connection until the client has read `unsent`.
    mutating func block(on unsent: consuming PendingOutput) {
        precondition(output == nil, "the connection already has unsent replies")
        let pointer = UnsafeMutablePointer<PendingOutput>.allocate(capacity: 1)
        pointer.initialize(to: unsent)
        output = pointer
    }

    /// Removes and returns ``output``, after it was sent or the connection closed.
    mutating func takeOutput() -> PendingOutput? {
        guard let output = output.take() else { return nil }
        defer { output.deallocate() }
        return output.move()
    }

    /// Returns the next step; `hasOutstanding` is true if the router still owes replies.
    @inline(__always)
    func nextStep(hasOutstanding: @autoclosure () -> Bool) -> NextStep {
        if isClosed || output != nil { return .wait }
        if isClosing && !isBatched && !hasOutstanding() { return .close }
        if isPaused { return .stayPaused }
        return isStreaming ? .stream : .read
    }
}

// MARK: Streams

extension ConnectionState {
    /// Starts streaming a reply; returns false if the connection is closing.
    mutating func beginStream(_ stream: any ReplyStream) -> Bool {
        assert(!isStreaming, "the connection is already streaming a reply")
        guard readsCommands || isLoggingIn else { return false }
        let pointer = UnsafeMutablePointer<any ReplyStream>.allocate(capacity: 1)
        pointer.initialize(to: stream)
        phase = .streaming(pointer)
        return true
    }

    /// Records that the client has closed its sending side during a stream.
    mutating func finishSending() { hasFinishedSending = true }

    /// Ends the stream, and restarts the partial-command and idle timeouts.
    ///
    /// After a password check, the client is still logging in.
    mutating func endStream(at second: UInt32) {
        guard let stream else { return }
        stream.deinitialize(count: 1).deallocate()
        phase = access.isKnown ? .commands : .login(isChallenged: false)
        partial.startSecond = 0
        lastActiveSecond = second
    }
}

// MARK: Login and permissions

/// The account of a connection's client, and the client's record of bad input.
struct ClientAccess {
    fileprivate var requiresLogin: Bool
    /// True if the node has accounts, but serves this client without a login.
    fileprivate(set) var mayLogIn = false
    /// True if that was so when the client connected; its logins are then never stored as items.
    fileprivate(set) var isLoginOffered = false
    /// True if every user of the node's machine may administer (``LocalAdministrators/all``).
    let trustsLocalUsers: Bool
    /// The client's account, if login is required.
    ///
    /// Setting it clears the cached region, so that an idle connection cannot keep a closed region
    /// in memory.
    fileprivate(set) var account: Account? {
        didSet {
            limits = account?.isLimited == true || account?.keys.isAll == false ? account : nil
            needsPermissionCheck = isAlwaysChecked
            (region, regionGeneration) = (nil, -1)
        }
    }
    /// The client's account, if that account has restrictions.
    private(set) var limits: Account?
    /// On a guest, its own account if that has restrictions; it applies to commands on items.
    fileprivate(set) var guestLimits: Account?
    /// True if the next valid command must pass `checkPermission` before it is executed.
    fileprivate(set) var needsPermissionCheck = false
    /// True if the client hung up after a long wait, so that its values must not be stored.
    fileprivate(set) var hasGivenUp = false
    /// The cached shared-memory region of the account, and the generation that it was looked up in.
    fileprivate(set) var region: SharedRegion? { didSet { regionNumber = region?.number } }
    private(set) var regionNumber: Int?
    fileprivate(set) var regionGeneration = -1
    /// True once the client has received the region's file descriptors.
    fileprivate(set) var hasRegion = false
    fileprivate(set) var failedLogins = 0
    /// The time of the last invalid line (unknown or empty), and the count of consecutive ones.
    fileprivate var errorSecond: UInt32 = 0
    fileprivate var errorCount: UInt8 = 0

    fileprivate init(requiresLogin: Bool, trustsLocalUsers: Bool) {
        self.trustsLocalUsers = trustsLocalUsers
        self.requiresLogin = requiresLogin
    }

    fileprivate var isAlwaysChecked: Bool {
        limits != nil || guestLimits != nil || hasGivenUp || isLoginOffered
    }

    /// True if the client has logged in, or does not have to.
    var isKnown: Bool { !requiresLogin || account != nil }
}

extension ConnectionState {
    /// The maximum number of consecutive unknown commands or empty lines from a client.
    ///
    /// The client's count drops by one each second.
    private static let errorLimit = 32

    /// True if the client was sent a SASL challenge and has not answered it yet.
    var isChallenged: Bool { if case .login(true) = phase { true } else { false } }

    /// Lets a client that does not have to log in do so.
    mutating func offerLogin() {
        (access.mayLogIn, access.isLoginOffered, access.needsPermissionCheck) = (true, true, true)
    }

    /// Starts the deadline of a TLS handshake that does not begin with its connection.
    mutating func beginHandshake(at second: UInt32) {
        admissionSecond = second + Self.admissionSeconds
    }

    /// Serves the client no more until it completes a login, because it has begun one.
    mutating func beginLogin(at second: UInt32) {
        guard readsCommands else { return }
        (access.requiresLogin, access.mayLogIn) = (true, false)
        access.account = nil
        phase = .login(isChallenged: false)
        admissionSecond = second + Self.admissionSeconds
    }

    /// Records whether the last SASL request was answered with a challenge.
    mutating func setChallenged(_ isChallenged: Bool) {
        if isLoggingIn { phase = .login(isChallenged: isChallenged) }
    }

    /// Completes a login, or replaces the account with its reloaded version.
    mutating func admit(_ account: Account) {
        access.account = account
        if isLoggingIn { phase = .commands }
    }

    /// Makes the connection a guest's link, on which no command is a login.
    mutating func becomeLink() {
        isPeer = true
        access.isLoginOffered = false
        access.hasGivenUp = false
    }

    /// Restricts a guest's client to the guest's own account.
    mutating func limit(to account: Account?) {
        access.guestLimits = account
        access.needsPermissionCheck = true
    }

    /// Records that the client hung up after waiting so long that it may have timed out.
    mutating func giveUp() {
        access.hasGivenUp = true
        access.needsPermissionCheck = true
    }

    /// Counts a rejected login, and begins to close the connection after too many.
    mutating func refuseLogin() {
        access.failedLogins += 1
        if access.failedLogins >= TextLogin.refusalLimit { beginClosing() }
    }

    /// Caches the shared-memory region of the client's account.
    mutating func cacheRegion(_ region: SharedRegion?, generation: Int) {
        (access.region, access.regionGeneration) = (region, generation)
    }

    /// Records that the client has received its region's file descriptors.
    mutating func noteRegionSent() { access.hasRegion = true }

    /// Decides how to handle a line that the parser rejected.
    ///
    /// - Returns: The error to report. After too many unknown commands, the error closes the
    ///   connection. Commands with bad arguments do not count, since applications may retry them.
    ///   An oversized value deletes the old item, so a client without write access gets a
    ///   permission error instead.
    mutating func handleParseError(
        _ error: ProtocolError, _ command: Command, in bytes: UnsafeRawBufferPointer,
        at second: UInt32
    ) -> ProtocolError {
        switch error.reason {
        case .valueTooLarge:
            let refusal = access.refusal(of: command, in: bytes, isContinuing: false)
            return refusal == nil ? error : ProtocolError(.forbidden, error.recovery)
        case .unknownCommand, .emptyLine:
            guard !isPeer, countError(at: second) > Self.errorLimit else { return error }
            return ProtocolError(error.reason, .close)
        default: return error
        }
    }

    /// Counts an unknown command or empty line, and returns how many have arrived in a row.
    private mutating func countError(at second: UInt32) -> Int {
        let forgiven = Int(second &- access.errorSecond)
        let count = max(0, Int(access.errorCount) - forgiven) + 1
        (access.errorSecond, access.errorCount) = (second, UInt8(truncatingIfNeeded: count))
        access.needsPermissionCheck = true
        return count
    }

    /// Checks the client's permission for a valid command and resets the count of invalid lines.
    ///
    /// - Returns: The error if the command is forbidden. A value from a client that has given up is
    ///   refused like an oversized one, which deletes the old item.
    @inline(never)
    mutating func checkPermission(
        _ command: Command, in bytes: UnsafeRawBufferPointer
    ) -> ProtocolError? {
        access.errorCount = 0
        access.needsPermissionCheck = access.isAlwaysChecked
        let isContinuing = partial.retrieval != nil
        if let refusal = access.refusal(
            of: command, in: bytes, isContinuing: isContinuing, isLink: isPeer)
        {
            return refusal
        }
        guard access.hasGivenUp, command.verb.hasDataBlock, !command.needsMatchingCAS else {
            return nil
        }
        return ProtocolError(.valueTooLarge, .skipValue)
    }
}

// MARK: Timeouts

extension ConnectionState {
    /// The reason for closing a connection whose time is up.
    enum Timeout {
        /// The TLS handshake or the login is not complete.
        case admission
        /// The client has stopped reading replies or sending a value.
        case stall
        /// The client is taking too long to finish a command.
        case slowCommand
        case idle
    }

    /// Seconds that a new client has to complete the TLS handshake and login.
    private static let admissionSeconds: UInt32 = 5
    /// The timeout, in seconds, for a client that stops reading replies or stops sending a value.
    private static let stallSeconds: UInt32 = 30
    /// The time limit for sending one command, in seconds.
    ///
    /// It keeps a slow client from holding a buffer forever. A command with a value gets extra time
    /// based on ``leastRate``.
    private static let commandSeconds = 10
    /// The minimum upload rate for a value, in bytes per second.
    private static let leastRate = 16 << 10

    /// Returns the timeout that has expired, if any.
    ///
    /// - Parameters:
    ///   - second: The current time.
    ///   - idleSeconds: The idle timeout; 0 for none.
    ///   - isHandshaking: True if the TLS handshake is incomplete.
    ///   - hasOutstanding: True if the router still owes replies.
    /// - Returns: The timeout, or nil if the connection may stay.
    mutating func timeout(
        at second: UInt32, idleSeconds: UInt32, isHandshaking: Bool, hasOutstanding: Bool
    ) -> Timeout? {
        if awaitsAdmission(isHandshaking) && second >= admissionSecond { return .admission }
        if hasStalled(at: second) { return .stall }
        if isTooSlow(at: second) { return .slowCommand }
        // A client that is waiting for a reply, or reads shared memory, is not idle.
        guard idleSeconds > 0, !isPeer, !isStreaming, !isBlocked, !hasOutstanding, !access.hasRegion
        else { return nil }
        return second &- lastActiveSecond >= idleSeconds ? .idle : nil
    }

    /// Returns true if the connection can time out without any further input.
    func hasTimeout(idleSeconds: UInt32) -> Bool {
        idleSeconds > 0 && !isPeer || admissionSecond != 0 || output != nil || upload != nil
            || partial.startSecond != 0
    }

    /// Returns true if the connection may be closed to make room for others, because it was opened
    /// before the current second and has not completed TLS or login.
    mutating func isDispensable(at second: UInt32, isHandshaking: Bool) -> Bool {
        awaitsAdmission(isHandshaking) && second &+ Self.admissionSeconds > admissionSecond
    }

    /// Returns true if the node is waiting for the client to complete TLS or login.
    private mutating func awaitsAdmission(_ isHandshaking: Bool) -> Bool {
        if access.isKnown && !isHandshaking { admissionSecond = 0 }
        // During a password check, it is the client that waits.
        return admissionSecond != 0 && !isStreaming
    }

    private func hasStalled(at second: UInt32) -> Bool {
        if let output { return second &- output.pointee.progressSecond >= Self.stallSeconds }
        return upload != nil && second &- lastActiveSecond >= Self.stallSeconds
    }

    private func isTooSlow(at second: UInt32) -> Bool {
        guard partial.startSecond != 0, !isPeer, !isBlocked, !hasYielded else { return false }
        let bytes: Int
        switch phase {
        case .commands: bytes = partial.neededBytes
        case .uploading(let upload): bytes = upload.pointee.value.destination.count
        case .swallowing(let bytesLeft): bytes = bytesLeft
        // Login has a separate timeout.
        case .login, .streaming, .closing, .closed: return false
        }
        return Int(second) - Int(partial.startSecond) > Self.commandSeconds + bytes / Self.leastRate
    }
}

// MARK: Closing

extension ConnectionState {
    /// The work that a closed connection leaves for the loop to abandon.
    enum Unfinished: ~Copyable {
        case nothing
        case upload(PendingUpload)
        case stream(any ReplyStream)
    }

    /// The reason for closing that `watch` clients are told.
    var closeReason: CloseReason {
        switch phase {
        case .closing(_, let reason), .closed(let reason): reason
        default: .normal
        }
    }

    private var interrupted: Interrupted? {
        switch phase {
        case .uploading(let upload): .upload(upload)
        case .streaming(let stream): .stream(stream)
        case .closing(let interrupted, _): interrupted
        case .login, .commands, .swallowing, .closed: nil
        }
    }

    /// Stops executing commands, so that the connection closes once its replies are sent.
    mutating func beginClosing(_ reason: CloseReason? = nil) {
        if !isClosed { phase = .closing(interrupted, reason ?? closeReason) }
    }

    /// Enters the last phase; without a `reason`, the one given to ``beginClosing(_:)`` applies.
    mutating func close(_ reason: CloseReason?) -> Unfinished {
        assert(!isClosed, "the connection is closed already")
        let interrupted = interrupted
        phase = .closed(reason ?? closeReason)
        switch interrupted {
        case .upload(let upload):
            defer { upload.deallocate() }
            return .upload(upload.move())
        case .stream(let stream):
            defer { stream.deallocate() }
            return .stream(stream.move())
        case nil: return .nothing
        }
    }
}
