import Testing

@testable import MemcacheProtocol

@Suite struct LoginIntentTests {
    @Test(
        "a login is known by its key, or by a user's name before the first write",
        arguments: [
            ("version login\r\n", true, LoginIntent.login), ("version\r\n", false, .command),
            ("set login 0 0 6\r\n", true, .login), ("set auth 0 0 3\r\na b\r\n", true, .login),
            ("set _ _ _ 3\r\n", true, .login), ("set login2 0 0 3\r\na b\r\n", false, .command),
            ("set k 0 0 5\r\nann x\r\n", false, .login),
            ("set k 0 0 5\r\nann x\r\n", true, .command),
            ("set k 0 0 5\r\nanne \r\n", false, .command),
            ("set k 0 0 5\r\nan", false, .incomplete(neededBytes: 20)),
            ("set k 0 0 1025\r\n", false, .command), ("get login\r\n", false, .command),
        ])
    func intent(input: String, hasWritten: Bool, expected: LoginIntent) {
        let intent = Array(input.utf8).withUnsafeBytes { bytes in
            LoginIntent(bytes, hasWritten: hasWritten) { $0.elementsEqual("ann".utf8) }
        }
        #expect(intent == expected)
    }

    @Test(arguments: [
        ("set auth 0 0 5 noreply\r\nann x\r\n", false, LoginIntent.command),
        ("set key 0 0 5 noreply\r\nann x\r\n", false, .command),
        ("set auth 0 0 5\r\nann x\r\n", true, .login),
        ("set auth 0 0 5\r\nbob x\r\n", true, .command),
        ("set key 0 0 5\r\nann x\r\n", true, .command),
    ])
    func quietAndRepeatedLogins(text: String, isLoggedIn: Bool, expected: LoginIntent) {
        let intent = Array(text.utf8).withUnsafeBytes { bytes in
            LoginIntent(bytes, hasWritten: false, isLoggedIn: isLoggedIn) {
                $0.elementsEqual("ann".utf8)
            }
        }
        #expect(intent == expected)
    }
}
