import ArgumentParser

/// The reason why an option's value is invalid, and what is allowed.
struct InvalidValue: Error, Equatable {
    let reason: String

    init(_ reason: String) { self.reason = reason }
}

/// An option value whose parser explains why a text is invalid.
protocol ExplainedArgument: ExpressibleByArgument {
    init(reading text: String) throws(InvalidValue)
}

extension ExplainedArgument {
    init?(argument: String) {
        do throws(InvalidValue) { try self.init(reading: argument) } catch { return nil }
    }

    /// Returns the reason why `text` is not a valid value, or nil if it is valid.
    static func problem(with text: String) -> String? {
        do throws(InvalidValue) {
            _ = try Self(reading: text)
            return nil
        } catch { return error.reason }
    }
}

/// An option value that reports the same error message, `rule`, for any invalid input.
///
/// It is meant for types from other modules, whose parsers give no reason for a failure.
protocol RuledArgument: ExplainedArgument {
    static var rule: String { get }
}

extension RuledArgument {
    init(reading text: String) throws(InvalidValue) {
        guard let value = Self(argument: text) else { throw InvalidValue(Self.rule) }
        self = value
    }
}
