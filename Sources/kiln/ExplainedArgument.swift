import ArgumentParser

/// The reason why an option's value is invalid, and what is allowed.
struct WrongValue: Error, Equatable {
    let reason: String

    init(_ reason: String) { self.reason = reason }
}

/// An option value whose parser explains why a text is invalid.
protocol ExplainedArgument: ExpressibleByArgument {
    init(reading text: String) throws(WrongValue)
}

extension ExplainedArgument {
    init?(argument: String) {
        do throws(WrongValue) { try self.init(reading: argument) } catch { return nil }
    }

    /// Returns the problem with a value; nil if there is none.
    static func problem(with text: String) -> String? {
        do throws(WrongValue) {
            _ = try Self(reading: text)
            return nil
        } catch { return error.reason }
    }
}

/// An option value whose type comes from another module and has a single error message, `rule`.
protocol RuledArgument: ExplainedArgument {
    static var rule: String { get }
}

extension RuledArgument {
    init(reading text: String) throws(WrongValue) {
        guard let value = Self(argument: text) else { throw WrongValue(Self.rule) }
        self = value
    }
}
