// Pinned keys, which are replicated regardless of their traffic.
internal import ControlPlane

extension ControlThread {
    static let pinsAreFull =
        "\(PinTable.limit) keys are pinned, and no more can be: unpin one first"

    /// `pin KEY copies=N` and `unpin KEY`.
    func pin(_ words: [String], _ request: ControlRequest) {
        guard let key = NodeVerb.key(words[1]) else {
            return refuse(
                request, "hotkeys \(words[0]): a key of 1 through 250 bytes, percent-encoded")
        }
        if words[0] == "unpin" && words.count == 2 { return ask(.unpin(key: key), request) }
        let range = Pin.copiesRange
        guard words[0] == "pin", words.count == 3, words[2].hasPrefix("copies="),
            let copies = Int(words[2].dropFirst("copies=".count)), range.contains(copies)
        else {
            return refuse(
                request,
                "hotkeys pin KEY copies=\(range.lowerBound) through \(range.upperBound), and"
                    + " hotkeys unpin KEY, are known")
        }
        ask(.pin(Pin(key: key, copies: copies)), request)
    }
}
