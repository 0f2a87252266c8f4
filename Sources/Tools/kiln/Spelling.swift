/// Suggests corrections for misspelled words.
enum Spelling {
    /// Returns the word that differs from `given` by one or two typing errors; nil if there is
    /// none.
    static func nearest(to given: String, in words: [String]) -> String? {
        let distances = words.map { (word: $0, distance: distance(given, $0)) }
        guard let best = distances.min(by: { $0.distance < $1.distance }) else { return nil }
        return best.distance * 3 <= given.count ? best.word : nil
    }

    /// Returns the number of characters that must change to make the words equal (Levenshtein,
    /// 1966).
    private static func distance(_ left: String, _ right: String) -> Int {
        let right = Array(right)
        var row = Array(0...right.count)
        for (line, letter) in left.enumerated() {
            var diagonal = row[0]
            row[0] = line + 1
            for column in right.indices {
                let changed = diagonal + (right[column] == letter ? 0 : 1)
                diagonal = row[column + 1]
                row[column + 1] = min(changed, diagonal + 1, row[column] + 1)
            }
        }
        return row[right.count]
    }
}
