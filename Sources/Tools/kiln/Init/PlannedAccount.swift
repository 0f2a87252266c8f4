import CacheNode
import Console
import HotKeys

/// An account as the description gives it: `NAME [RIGHTS] [prefix=TEXT]`.
struct PlannedAccount: Equatable {
    static let admin = PlannedAccount(name: "admin", rights: "all")
    static let app = PlannedAccount(name: "app", rights: "read,write,delete,flush,stats,near")
    static let metrics = PlannedAccount(name: "metrics", rights: "stats")

    /// The longest name, with which `kiln-near-NAME` still fits a group's 32 bytes.
    private static let nameLimit = 22

    let name: String
    private(set) var rights: String?
    /// The text after `prefix=`; an empty one gives the account other accounts' keys too.
    private(set) var givenPrefix: String?

    /// The percent-encoded prefix of the account's keys, or an empty text.
    var prefix: String { givenPrefix ?? "" }

    /// The words that follow the password in an accounts file.
    var restrictions: [String] {
        (rights.map { [$0] } ?? []) + (givenPrefix.map { ["prefix=\($0)"] } ?? [])
    }

    /// The text that ``init(_:)`` reads.
    var text: String { ([name] + restrictions).joined(separator: " ") }

    /// The name of the file with the account's password.
    var passwordFile: String { "\(name).password" }

    /// Returns true if the account has these rights on any machine.
    func has(_ wanted: Rights) -> Bool {
        rights.flatMap { Rights(words: $0) }?.isSuperset(of: wanted) ?? !wanted.contains(.admin)
    }
}

extension PlannedAccount {
    init(_ text: String) throws(InvalidValue) {
        let words = text.split(whereSeparator: \.isWhitespace).map(String.init)
        let name = words.first ?? ""
        guard name.first?.isLetter == true, name.count <= Self.nameLimit,
            name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) })
        else {
            throw InvalidValue(
                "an account's name is a letter and up to \(Self.nameLimit - 1) more letters,"
                    + " digits, - or _, as in `account = shop prefix=shop:`")
        }
        self.init(name: name)
        for word in words.dropFirst() {
            if word.hasPrefix("prefix="), givenPrefix == nil {
                givenPrefix = try Self.prefix(String(word.dropFirst("prefix=".count)))
            } else if Rights(words: word) != nil, rights == nil {
                rights = word
            } else {
                throw InvalidValue(
                    "an account takes one prefix=TEXT and one list of these rights, not \(word): "
                        + Rights.allWords.joined(separator: ","))
            }
        }
    }

    private static func prefix(_ text: String) throws(InvalidValue) -> String {
        guard let bytes = percentDecoded(text),
            bytes.count <= MemcachedClient.keyLimitBytes,
            !text.contains(where: { "*\"'\u{201C}\u{201D}\u{2018}\u{2019}".contains($0) })
        else {
            throw InvalidValue(
                "give the keys' prefix without a * or quotation marks, as in prefix=shop:, and"
                    + " write a % or such a character in it as %XX")
        }
        return text
    }
}
