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

    /// Returns the problem with a value; nil if there is none.
    static func problem(with text: String) -> String? {
        do throws(InvalidValue) {
            _ = try Self(reading: text)
            return nil
        } catch { return error.reason }
    }
}

/// An option value whose type comes from another module, and which uses `rule` as the error message
/// for all invalid input.
protocol RuledArgument: ExplainedArgument {
    static var rule: String { get }
}

extension RuledArgument {
    init(reading text: String) throws(InvalidValue) {
        guard let value = Self(argument: text) else { throw InvalidValue(Self.rule) }
        self = value
    }
}
