// Keeps `kiln events` through a restart in place.
package import Primitives

/// The events that a process passes to its heir, apart from decisions about hot keys.
struct PassedEvents {
    var general: [EventLog.Entry] = []
    var flushes: [EventLog.Entry] = []
    /// True if the texts have hashes in place of keys (`--redact-keys`).
    var areRedacted = false
}

extension PassedEvents: ProtobufMessage {
    static var blank: Self { Self() }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.parts(1, &general, limit: EventLog.limit)
        try fields.parts(2, &flushes, limit: EventLog.limit)
        try fields.bool(3, &areRedacted)
    }
}

extension EventLog.Entry: ProtobufMessage {
    /// The maximum length of a text in bytes, ample for the longest list of flushed prefixes.
    private static let textLimit = 1 << 20

    package static var blank: Self {
        Self(unixSeconds: 0, kind: .cluster, text: "", isInherited: true)
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        var word = kind.rawValue
        try fields.zigZag(1, &unixSeconds)
        try fields.string(2, &word, limit: Self.textLimit)
        try fields.string(3, &text, limit: Self.textLimit)
        // A kind that only a later release knows counts as an event of the cluster.
        kind = EventKind(rawValue: word) ?? .cluster
    }
}

extension ControlThread {
    /// The events for the next process.
    var eventsToPass: [UInt8] {
        PassedEvents(
            general: events.events, flushes: flushEvents.events, areRedacted: node.redactsKeys
        ).protobuf
    }

    /// Begins the logs with the previous process's events, unless they show keys that are now
    /// redacted.
    func inheritEvents(_ bytes: [UInt8]) {
        do throws(ProtobufError) {
            let passed = try PassedEvents(protobuf: bytes)
            guard passed.areRedacted || !node.redactsKeys else { return }
            (events, flushEvents) = (EventLog(passed.general), EventLog(passed.flushes))
        } catch { log("the events from before the restart are lost: \(error)", isWarning: true) }
    }
}
