// Responses, and the headers and checks common to all of them.
internal import Glibc
internal import HTTPTypes
internal import Hummingbird
internal import HummingbirdCore
internal import NIOCore

/// Creates responses.
enum Reply {
    static let json = "application/json"
    static let plain = "text/plain; charset=utf-8"

    static func text(
        _ text: String, type: String, status: HTTPResponse.Status = .ok, headers: HTTPFields = [:]
    ) -> Response {
        var headers = headers
        headers[.contentType] = type
        return Response(
            status: status, headers: headers,
            body: ResponseBody(byteBuffer: ByteBuffer(string: text)))
    }

    /// Returns a health check response; probes read only the status, and the body is for people.
    static func verdict(_ problem: String?) -> Response {
        text(
            "\(problem ?? "ok")\n", type: plain, status: problem == nil ? .ok : .serviceUnavailable)
    }

    /// Returns an error response for the JSON API.
    static func problem(
        _ status: HTTPResponse.Status, _ reason: String, headers: HTTPFields = [:]
    ) -> Response {
        var quoted = ""
        for scalar in reason.unicodeScalars {
            switch scalar {
            case "\"", "\\": quoted += "\\\(scalar)"
            case _ where scalar.value < 0x20: quoted += " "
            default: quoted.unicodeScalars.append(scalar)
            }
        }
        return text(
            "{\"schema_version\":1,\"error\":\"\(quoted)\"}", type: json, status: status,
            headers: headers)
    }
}

/// Sets the headers common to all responses, and rejects unknown paths and methods other than GET
/// and HEAD.
struct Manners: RouterMiddleware {
    typealias Context = PageContext

    func handle(
        _ request: Request, context: Context,
        next: (Request, Context) async throws -> Response
    ) async throws -> Response {
        var response = try await answer(request, context, next)
        response.headers[.date] = Self.date
        response.headers[.cacheControl] = "no-store"
        response.headers[.xContentTypeOptions] = "nosniff"
        return response
    }

    private func answer(
        _ request: Request, _ context: Context, _ next: (Request, Context) async throws -> Response
    ) async throws -> Response {
        guard request.method == .get || request.method == .head else {
            return Reply.problem(
                .methodNotAllowed, "everything here is read by GET", headers: [.allow: "GET, HEAD"])
        }
        do {
            return try await next(request, context)
        } catch let error as HTTPError where error.status == .notFound {
            return Reply.problem(
                .notFound,
                "there are /, /metrics, /healthz, /readyz and /api/v1/cluster, members, ring,"
                    + " hotkeys, why, usage, events, locks and history")
        }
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
