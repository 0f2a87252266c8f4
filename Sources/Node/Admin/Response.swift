// HTTP responses, and the headers common to all of them.
internal import Glibc
internal import NIOHTTP1

/// An HTTP response with its status, headers and whole body.
struct Response: Sendable {
    static let json = "application/json"
    static let plain = "text/plain; charset=utf-8"

    let status: HTTPResponseStatus
    let body: String
    private var headers: HTTPHeaders

    init(
        _ body: String, type: String, status: HTTPResponseStatus = .ok, headers: HTTPHeaders = [:]
    ) {
        self.status = status
        self.body = body
        self.headers = headers
        self.headers.add(name: "Content-Type", value: type)
    }

    /// Returns a health check response: 200 if `problem` is nil, otherwise 503 with the problem as
    /// its body.
    static func verdict(_ problem: String?) -> Response {
        Response(
            "\(problem ?? "ok")\n", type: plain, status: problem == nil ? .ok : .serviceUnavailable)
    }

    /// Returns an error response for the JSON API.
    static func problem(
        _ status: HTTPResponseStatus, _ reason: String, headers: HTTPHeaders = [:]
    ) -> Response {
        var quoted = ""
        for scalar in reason.unicodeScalars {
            switch scalar {
            case "\"", "\\": quoted += "\\\(scalar)"
            case _ where scalar.value < 0x20: quoted += " "
            default: quoted.unicodeScalars.append(scalar)
            }
        }
        return Response(
            "{\"schema_version\":1,\"error\":\"\(quoted)\"}", type: json, status: status,
            headers: headers)
    }

    /// The status line and all headers.
    var head: HTTPResponseHead {
        var all = headers
        all.add(name: "Content-Length", value: String(body.utf8.count))
        all.add(name: "Date", value: Self.date)
        all.add(name: "Cache-Control", value: "no-store")
        all.add(name: "X-Content-Type-Options", value: "nosniff")
        return HTTPResponseHead(version: .http1_1, status: status, headers: all)
    }

    /// The current time in the HTTP date format (RFC 9110, section 5.6.7).
    private static var date: String {
        var (now, parts) = (time(nil), tm())
        gmtime_r(&now, &parts)
        var text = [CChar](repeating: 0, count: 64)
        // The process stays in the C locale, so day and month names are in English.
        strftime(&text, text.count, "%a, %d %b %Y %H:%M:%S GMT", &parts)
        return text.withUnsafeBufferPointer { $0.baseAddress.map { String(cString: $0) } ?? "" }
    }
}
