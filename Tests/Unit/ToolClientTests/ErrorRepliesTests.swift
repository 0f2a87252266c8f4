import Testing
import ToolClient

struct ErrorRepliesTests {
    @Test(arguments: [
        ("STORED\r\nEND\r\n", 0), ("HD\r\nERROR\r\nSERVER_ERROR no\r\n", 2),
        ("VALUE a 0 7\r\nERROR\r\n\r\nEND\r\n", 0),
        ("VA 5 t-1\r\nERROR\r\nCLIENT_ERROR bad\r\n", 1), ("VA 0\r\n\r\nERROR\r\n", 1),
    ])
    func errorLinesAreCountedWhereverTheStreamIsCut(_ replies: String, _ count: Int) {
        let bytes = Array(replies.utf8)
        for cut in bytes.indices {
            var errors = ErrorReplies()
            errors.read(Array(bytes[..<cut]))
            errors.read(Array(bytes[cut...]))
            #expect(errors.count == count)
        }
    }
}
