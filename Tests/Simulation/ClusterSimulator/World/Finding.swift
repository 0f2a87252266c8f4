// A property violation found by an observer; the run later adds the time.

/// A violated property and the details of the violation.
struct Finding: Error, Equatable {
    var property: String
    var detail: String

    init(_ property: String, _ detail: String) {
        self.property = property
        self.detail = detail
    }
}
