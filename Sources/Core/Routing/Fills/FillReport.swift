// The end of a reply frame, in which an owner advises about the keys that the request has missed.
//
//     reply │ request, if a read may wait │ 16 bytes per advice │ request's size │ advice count
//
// The request is returned because its sender keeps no text of a read.
internal import DataPlane
internal import Primitives

/// A reply with the owner's advice.
struct FillReport {
    /// The most advice in one report, which covers every key of a batch.
    static let limit = ClusterRouter.gatheredLimit
    private static let adviceBytes = 16, footerBytes = 8
    /// The longest time in a report, which counts milliseconds in 24 bits.
    private static let timeMask: UInt64 = 1 << 24 - 1

    /// The reply as its client gets it.
    let reply: UnsafeRawBufferPointer
    /// The request; empty unless a read may wait.
    let request: UnsafeRawBufferPointer
    private let entries: UnsafeRawBufferPointer

    /// Splits a frame's payload, without its note; fails if it is malformed.
    init?(_ payload: UnsafeRawBufferPointer) {
        guard case let end = payload.count - Self.footerBytes, end >= 0 else { return nil }
        let footer = UInt64(
            littleEndian: payload.loadUnaligned(fromByteOffset: end, as: UInt64.self))
        let start = end - Int(footer >> 32) * Self.adviceBytes
        let replyCount = start - Int(footer & 0xFFFF_FFFF)
        guard footer >> 32 <= Self.limit, replyCount >= 0 else { return nil }
        reply = UnsafeRawBufferPointer(rebasing: payload[..<replyCount])
        request = UnsafeRawBufferPointer(rebasing: payload[replyCount..<start])
        entries = UnsafeRawBufferPointer(rebasing: payload[start..<end])
    }

    /// The advice for each key that has any.
    var advice: some Collection<FillAdvice> {
        (0..<entries.count / Self.adviceBytes).lazy.map { [entries] number in
            func word(_ place: Int) -> UInt64 {
                let offset = number * Self.adviceBytes + place * 8
                return UInt64(
                    littleEndian: entries.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            }
            return FillAdvice(
                KeyHash(value: word(0)), isHolder: word(1) >> 48 != 0,
                expected: .milliseconds(Int64(word(1) >> 24 & Self.timeMask)),
                overdue: .milliseconds(Int64(word(1) & Self.timeMask)))
        }
    }

    /// Appends a report to a reply.
    static func append(
        _ advice: [FillAdvice], request: UnsafeRawBufferPointer, to output: inout ByteWriter
    ) {
        func bits(_ time: Interval) -> UInt64 {
            min(UInt64(clamping: time.wholeMilliseconds), timeMask)
        }
        let textCount = advice.allSatisfy(\.isHolder) ? 0 : request.count
        if textCount > 0 { output.append(unsafe: request) }
        output.reserve(advice.count * adviceBytes + footerBytes)
        for one in advice {
            output.appendReserved(word: one.hash.value, length: 8)
            output.appendReserved(
                word: (one.isHolder ? 1 << 48 : 0) | bits(one.expected) << 24 | bits(one.overdue),
                length: 8)
        }
        output.appendReserved(word: UInt64(advice.count) << 32 | UInt64(textCount), length: 8)
    }
}
