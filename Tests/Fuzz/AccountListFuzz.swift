// Fuzzes the accounts file: any input either parses or gives an error with a line number, and every
// listed user can log in.

import TextFiles

#if FUZZING
    import Primitives
#else
    @testable import CacheNode
#endif

/// Called by libFuzzer.
func fuzzAccountList(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    let bytes = Array(UnsafeBufferPointer(start: start, count: count))
    guard let file = try? TextFile(bytes) else { return 0 }
    let lines = Array(file.lines)
    let list: AccountList
    do throws(TextProblem) {
        list = try AccountList(file, key: [UInt8](repeating: 7, count: 32))
    } catch {
        precondition((0...lines.count).contains(error.line), "\(error) is about no line")
        return 0
    }
    // The password on the last line may have two interpretations.
    precondition(list.accounts.count <= AccountList.userLimit + 1)
    for account in list.accounts {
        precondition(!account.name.isEmpty)
        precondition(list.successor(of: account) != nil, "a user is not on his own list")
        precondition(account.isLimited || account.rights == .usual)
        if case .scrypt(let hash) = account.secret {
            precondition(PasswordHash(hash.text) == hash, "a hash is written differently")
        }
    }
    for line in lines.prefix(8) where line.trimmed.first != UInt8(ascii: "#") {
        let text = line.bytes[line.trimmed.startIndex...]
        guard let colon = text.firstIndex(of: UInt8(ascii: ":")) else { continue }
        let (name, password) = (Array(text[..<colon]), Array(text[(colon + 1)...]))
        let claim = String(decoding: TextFile.trimmed(password[...]), as: UTF8.self)
        if PasswordHash.isClaimed(by: claim) { continue }
        precondition(list.quickMatch(name, password)?.name == name, "a user cannot log in")
        precondition(list.quickMatch(name, password + [0]) == nil || lines.count > 1)
    }
    return 0
}

#if FUZZING
    /// Stands in for libcrypto's HMAC, of which a list takes several for each line: here codes only
    /// have to differ, and real ones took nearly all of the time.
    ///
    /// A module's own function goes before an imported one of the same name and type.
    // swift-format-ignore: AlwaysUseLowerCamelCase
    func kiln_hmac(
        _ key: UnsafePointer<UInt8>?, _ keyCount: CInt, _ text: UnsafePointer<UInt8>?,
        _ count: UInt, _ code: UnsafeMutablePointer<UInt8>?
    ) -> CInt {
        guard let code else { return 0 }
        let hash = KeyHash(of: UnsafeRawBufferPointer(start: text, count: Int(count)).bytes).value
        for place in 0..<32 { code[place] = UInt8(truncatingIfNeeded: hash >> (place % 8 * 8)) }
        return 1
    }
#endif
