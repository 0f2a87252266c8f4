// `kiln <verb> [words]`: requests to the node itself, answered in JSON.
internal import HotKeys
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Primitives
internal import Routing

extension ServerAnswer {
    /// Answers `VALUE kiln 0 <bytes>`, the JSON and `END`, or one error line.
    mutating func answerKiln() {
        // Reject invalid UTF-8, because decoding replaced it with U+FFFD and so changed the key.
        if words.contains(where: { $0.unicodeScalars.contains("\u{FFFD}") }),
            NodeVerb(of: words) != nil
        {
            return refuse("\(words[0]): write bytes that are no UTF-8 as %XX")
        }
        guard shared.mayShow(words, to: limits) else {
            return refuse("\(words[0]): \(NodeShared.hiddenNames)")
        }
        if let access = shared.cluster?.guest, answerAsGuest(access) { return }
        switch words.first {
        case "hotkeys" where ["pin", "unpin"].contains(words.dropFirst().first):
            askCluster()
        case "hotkeys": answerHotKeys()
        case "top": answerTop()
        case "status" where words.count == 1:
            guard shared.gathersReports else {
                return answer(ClusterStatus(StatusFacts(shared, nil)).json)
            }
            ask(.list(StatusFacts.question), .status)
        case "settings" where words.count == 1: answerSettings()
        case "why" where words.count == 2: answerWhy(words[1])
        case "why": refuse("why: one key, percent-encoded")
        case "region" where words.count == 1: answerRegion()
        case "flush": answerFlush()
        case "usage": answerUsage()
        case "discard-absent" where words.count == 1:
            guard let cluster = shared.cluster else { return askCluster() }
            guard limits?.keys.isAll != false else {
                return refuse("discard-absent: this user may not delete all keys")
            }
            answer(AbsentItemsAnswer.discard(in: shared.shards.access, of: cluster))
        case "restart" where words.dropFirst().first != "member":
            text.append(text: restartAnswer.text)
        case _ where NodeVerb(of: words)?.isOfCluster == true: askCluster()
        default: refuse("unknown verb; \(NodeVerb.known)")
        }
    }

    private mutating func askCluster() {
        guard shared.cluster != nil else {
            return refuse("this node is alone: start it with --join, --data-dir or the like")
        }
        rest = .question(.verb(words, mayChange: client.pointee.mayAdminister))
    }

    private mutating func refuse(_ reason: String) {
        text.append(text: "CLIENT_ERROR kiln: \(reason)\r\n")
    }

    private mutating func answer(_ json: JSONText) {
        text.append(text: ControlAnswer.json(json.description).text)
    }

    private mutating func answerSettings() {
        guard client.pointee.mayAdminister else {
            return refuse(NodeVerb(of: words)?.refusal ?? "settings is for administrators")
        }
        guard let json = RunningSettings.json(of: shared)?.description else {
            return refuse("an embedded node has no options")
        }
        text.append(text: ControlAnswer.json(json).text)
    }

    // MARK: hotkeys and top

    private mutating func answerHotKeys() {
        guard shared.hotKeys.isOn else { return refuse("hot keys are off (--hot-keys)") }
        let (question, problem) = HotKeyQuestion.read(words.dropFirst())
        guard let question else { return refuse(problem) }
        if shared.hotKeys.redactsKeys && !question.groups.isEmpty {
            return refuse("names are redacted: groups would tell them")
        }
        ask(.list(question), .hotkeys)
    }

    private mutating func answerTop() {
        guard shared.hotKeys.isOn else { return refuse("hot keys are off (--hot-keys)") }
        let (question, problem) = HotKeyQuestion.read(words.dropFirst())
        guard let question, question.groups.isEmpty, question.historySeconds == 0 else {
            return refuse(problem.isEmpty ? "top: n, sort and filter are known" : problem)
        }
        ask(.list(question), .top)
    }

    /// Sends a request to the hot-key thread; the connection waits for the answer.
    private mutating func ask(_ subject: HotKeySubject, _ verb: HotKeyStream.Verb) {
        let request = HotKeyRequest(subject, loop: loop)
        guard shared.hotKeys.ask(request) else {
            return text.append("SERVER_ERROR kiln: too many questions, ask again\r\n")
        }
        rest = .stream(HotKeyStream(verb, request, showsKeys: limits?.readsAll != false))
    }

    // MARK: why

    private mutating func answerWhy(_ word: String) {
        guard shared.hotKeys.isOn else { return refuse("hot keys are off (--hot-keys)") }
        guard let key = NodeVerb.key(word) else {
            return refuse("why: a key of 1 through 250 bytes, percent-encoded")
        }
        // Ask the key's owner, because only the owner decides whether to replicate a hot key.
        if let owner = shared.otherOwner(of: key) {
            return ask(.key(key, owner: owner), .why)
        }
        answer(WhyAnswer.json(key, shared))
    }

    // MARK: region, usage and flush

    /// Answers `kiln region`.
    private mutating func answerRegion() {
        guard client.pointee.peer.isUnix else {
            return refuse("region: memory is shared over the node's unix socket (-s)")
        }
        guard shared.regions != nil else {
            return text.append(
                "SERVER_ERROR kiln: only a near node with --hot-keys on shares memory\r\n")
        }
        rest = .stream(RegionStream(for: client.state.access.account))
    }

    /// Answers `kiln usage [PREFIX]`.
    private mutating func answerUsage() {
        if let problem = shared.whyUsageIsUnknown { return refuse(problem) }
        let own = limits?.prefix ?? []
        let asked = words.count < 2 ? own : UsageAnswer.prefix(words[1])
        guard words.count <= 2, let asked else {
            return refuse("usage: one prefix of at most 250 bytes, percent-encoded")
        }
        guard shared.cluster?.guest == nil else {
            let prefix = words.count == 2 ? [words[1]] : own.isEmpty ? [] : [percentEncoded(own)]
            return rest = .question(.verb(["usage"] + prefix, mayChange: false))
        }
        ask(.usage(asked), .usage)
    }

    /// Answers `kiln flush PREFIX*`.
    private mutating func answerFlush() {
        if words.count == 2, words[1].last == "*",
            words[1].utf8.dropLast().contains(UInt8(ascii: "*"))
        {
            return refuse("flush: * is allowed only at the end; write a literal * as %2A")
        }
        guard words.count == 2, words[1].last == "*", let prefix = decodedPrefix(words[1]),
            (1...PrefixFlush.prefixLimit).contains(prefix.count)
        else {
            return refuse("flush: a prefix of 1 through 250 bytes, percent-encoded, and a *")
        }
        if let objection = shared.objection(toFlushing: prefix, by: client) {
            return refuse("flush: \(objection)")
        }
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("flushed", percentEncoded(prefix) + "*")
        rest = .flush(prefix, success: Array(ControlAnswer.json(json.description).text.utf8))
    }

    // MARK: stats hotkeys

    /// Appends `STAT hotkeys:<rank>:<name> <value>` lines, for tools that only read statistics.
    mutating func appendHotKeys() {
        shared.hotKeys.read { appendHotKeys($0) }
    }

    private mutating func appendHotKeys(_ state: HotKeyAggregator.State) {
        text.appendStatistic("hotkeys:mode", text: shared.hotKeys.mode.rawValue)
        text.appendStatistic("hotkeys:window_ms", state.latest.milliseconds)
        text.appendStatistic("hotkeys:listed", state.latest.keys.count)
        text.appendStatistic(
            "hotkeys:ops_per_s", UInt64(max(0, state.latest.total.operations)))
        for (index, key) in state.latest.keys.prefix(HotKeyQuestion().count).enumerated() {
            let name = shared.hotKeys.name(key.key)
            let status = state.policy.state(of: key.hash)?.state.rawValue ?? "seen"
            let values: [(String, String)] = [
                ("key", name), ("ops_per_s", "\(UInt64(max(0, key.rates.operations)))"),
                ("error", "\(UInt64(max(0, key.rates.error)))"),
                ("writes_per_s", "\(UInt64(max(0, key.rates.writes)))"),
                ("bytes_per_s", "\(UInt64(max(0, key.rates.bytes)))"), ("state", status),
            ]
            for (word, value) in values {
                text.append(text: "STAT hotkeys:\(index + 1):\(word) \(value)\r\n")
            }
        }
        text.append(ReplyText.end)
    }
}
