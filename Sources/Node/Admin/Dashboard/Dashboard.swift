internal import NIOHTTP1

/// The dashboard: one HTML document without external resources, built from the files in this
/// folder.
enum Dashboard {
    private static let scripts = [
        PackageResources.tools_js, PackageResources.charts_js, PackageResources.hotkeys_js,
        PackageResources.usage_js, PackageResources.nodes_js, PackageResources.page_js,
    ]

    /// The page's HTML, split at each place where a Content Security Policy nonce must be inserted.
    private static let pieces: [String] = {
        let script = scripts.map { text($0) }.joined(separator: "\n")
        let page = replacing(
            "@style@", by: text(PackageResources.style_css), in: text(PackageResources.page_html))
        return split(replacing("@script@", by: script, in: page), at: "@nonce@")
    }()

    /// The page, with a Content Security Policy that allows only its own scripts to run.
    static var response: Response {
        let nonce =
            String(UInt64.random(in: 0 ... .max), radix: 36)
            + String(UInt64.random(in: 0 ... .max), radix: 36)
        let policy =
            "default-src 'none'; script-src 'nonce-\(nonce)'; style-src 'nonce-\(nonce)';"
            + " connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none';"
            + " frame-ancestors 'none'"
        return Response(
            pieces.joined(separator: nonce), type: "text/html; charset=utf-8",
            headers: ["Content-Security-Policy": policy])
    }

    private static func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

    private static func replacing(_ mark: String, by text: String, in page: String) -> String {
        split(page, at: mark).joined(separator: text)
    }

    private static func split(_ text: String, at mark: String) -> [String] {
        let (bytes, mark) = (Array(text.utf8), Array(mark.utf8))
        var (parts, start, position) = ([String](), 0, 0)
        while position + mark.count <= bytes.count {
            if bytes[position..<position + mark.count].elementsEqual(mark) {
                parts.append(self.text(Array(bytes[start..<position])))
                position += mark.count
                start = position
            } else {
                position += 1
            }
        }
        return parts + [self.text(Array(bytes[start...]))]
    }
}
