// `lru_crawler` and `watch`.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Primitives
internal import Synchronization

extension ServerAnswer {
    // MARK: lru_crawler

    mutating func answerCrawler() {
        let crawler = shared.crawler
        switch (words.first, words.count) {
        case ("metadump", 2):
            answerDump(.metadump, words[1], notAllowed: ReplyText.metadumpNotAllowed)
        case ("mgdump", 2):
            answerDump(.mgdump, words[1], notAllowed: "ERROR key dump not allowed\r\n")
        case ("crawl", 2): crawl(words[1])
        case ("tocrawl", 2):
            guard let count = UInt32(words[1]) else {
                return text.append(ReplyText.badFormat)
            }
            crawler.itemsPerRun.store(Int(count), ordering: .relaxed)
            text.append(ReplyText.ok)
        case ("sleep", 2): setCrawlerSleep(words[1])
        case ("enable", 1):
            let wasEnabled = crawler.isEnabled.exchange(true, ordering: .relaxed)
            text.append(
                wasEnabled ? "ERROR failed to start lru crawler thread\r\n" : ReplyText.ok)
        case ("disable", 1):
            crawler.isEnabled.store(false, ordering: .relaxed)
            text.append(ReplyText.ok)
        default: text.append(ReplyText.error)
        }
    }

    private mutating func setCrawlerSleep(_ word: String) {
        guard let sleep = UInt32(word) else { return text.append(ReplyText.badFormat) }
        guard sleep <= CrawlerControl.longestSleepMicroseconds else {
            return text.append(ReplyText.crawlerSleepTooLong)
        }
        shared.crawler.sleepMicroseconds.store(Int(sleep), ordering: .relaxed)
        text.append(ReplyText.ok)
    }

    /// Acknowledges a crawl without starting one, because expired items are reclaimed anyway.
    private mutating func crawl(_ classes: String) {
        guard shared.crawler.isEnabled.load(ordering: .relaxed) else {
            return text.append(Self.crawlerDisabled)
        }
        guard Self.includesItems(classes) != nil else {
            return text.append(ReplyText.badClass)
        }
        shared.crawler.starts.wrappingAdd(1, ordering: .relaxed)
        text.append(ReplyText.ok)
    }

    private static let crawlerDisabled: StaticString = "CLIENT_ERROR lru crawler disabled\r\n"

    private mutating func answerDump(
        _ listing: ItemListing, _ classes: String, notAllowed: StaticString
    ) {
        guard shared.crawler.isEnabled.load(ordering: .relaxed) else {
            return text.append(Self.crawlerDisabled)
        }
        guard !shared.live.clients.current.refusesDumps else {
            return text.append(notAllowed)
        }
        guard let includesItems = Self.includesItems(classes) else {
            return text.append(ReplyText.badClass)
        }
        guard let keys = listableKeys(), let ticket = beginDump(listsKeys: includesItems) else {
            return
        }
        text.append(ReplyText.ok)
        rest = .stream(
            DumpStream(
                listing, ticket, of: keys, limit: includesItems ? .max : 0))
    }

    /// Returns the ticket for a dump, or else replies with an error and returns nil.
    mutating func beginDump(listsKeys: Bool = true) -> DumpTicket? {
        // A near node's list would be empty, and a script would take that for an empty cache.
        if listsKeys, shared.cluster?.guest != nil {
            text.append("CLIENT_ERROR a near node owns no keys: ask each cache node\r\n")
            return nil
        }
        guard let ticket = DumpTicket(shared.crawler) else {
            text.append(ReplyText.crawlerBusy)
            return nil
        }
        return ticket
    }

    /// Returns true if a list of slab classes includes Kiln's only class; nil if the list is
    /// invalid.
    private static func includesItems(_ classes: String) -> Bool? {
        if classes == "all" || classes == "hash" { return true }
        var includes = false
        for word in classes.split(separator: ",", omittingEmptySubsequences: false) {
            guard let number = Int(word), (1..<ItemClass.limit - 1).contains(number) else {
                return nil
            }
            includes = includes || number == ItemClass.only
        }
        return includes
    }

    // MARK: watch

    mutating func answerWatch() {
        guard !shared.live.clients.current.refusesWatching else {
            return text.append(ReplyText.watchNotAllowed)
        }
        guard listableKeys(needsAll: true) != nil else { return }
        var interest: WatchInterest = []
        for word in words {
            guard let kind = WatchInterest(word: word) else {
                return text.append(ReplyText.error)
            }
            interest.insert(kind)
        }
        if interest.isEmpty { interest = .fetchers }
        guard let subscription = WatchSubscription(interest, loop: loop, shared: shared) else {
            return text.append(ReplyText.watcherTooMany)
        }
        text.append(ReplyText.ok)
        rest = .stream(WatchStream(subscription: subscription))
    }
}
