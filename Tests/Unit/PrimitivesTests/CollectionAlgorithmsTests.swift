import Primitives
import Testing

@Suite struct CollectionAlgorithmsTests {
    @Test func theBinarySearchAgreesWithALinearOne() {
        for count in 0...9 {
            // A slice, so that the indices do not begin at 0.
            let numbers = Array(0..<count + 3).map { $0 / 2 }.dropFirst(3)
            for limit in 0...7 {
                let expected = numbers.firstIndex { $0 >= limit } ?? numbers.endIndex
                #expect(numbers.partitioningIndex { $0 >= limit } == expected)
            }
        }
    }

    @Test func pairsAreNeighbours() {
        #expect([1, 2, 4].adjacentPairs().map { [$0, $1] } == [[1, 2], [2, 4]])
        #expect([1].adjacentPairs().allSatisfy { _ in false })
    }

    @Test func firstOccurrencesStayInOrder() {
        #expect([3, 1, 3, 2, 1].uniqued() == [3, 1, 2])
    }
}
