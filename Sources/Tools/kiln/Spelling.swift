/// Suggests corrections for misspelled words.
enum Spelling {
    /// Returns the word that differs from `given` by one or two typing errors; nil if there is
    /// none.
    static func nearest(to given: String, in words: [String]) -> String? {
        allNearest(to: given, in: words).first
    }

    /// Returns all such words that are equally near.
    static func allNearest(to given: String, in words: [String]) -> [String] {
        let distances = words.map { distance(given, $0) }
        guard let best = distances.min(), best * 3 <= given.count else { return [] }
        return zip(words, distances).filter { $0.1 == best }.map { $0.0 }
    }

    /// Returns the number of characters that must change, or swap with the next one, to make the
    /// words equal (the optimal string alignment distance).
    private static func distance(_ left: String, _ right: String) -> Int {
        let (left, right) = (Array(left), Array(right))
        var (older, above) = ([Int](), Array(0...right.count))
        for (line, letter) in left.enumerated() {
            var row = [line + 1]
            for column in right.indices {
                let changed = above[column] + (right[column] == letter ? 0 : 1)
                var best = min(changed, above[column + 1] + 1, row[column] + 1)
                if line > 0, column > 0, letter == right[column - 1],
                    left[line - 1] == right[column]
                {
                    best = min(best, older[column - 1] + 1)
                }
                row.append(best)
            }
            (older, above) = (above, row)
        }
        return above[right.count]
    }
}
