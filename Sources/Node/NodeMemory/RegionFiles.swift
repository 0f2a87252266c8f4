// Anonymous shared memory; other processes receive its descriptors over a unix socket and map it.
internal import CLinux
internal import Glibc
package import NearRegion
package import NodeTransport

/// The two shared memory files through which a node serves clients on the same machine.
///
/// One holds cached items and is written only by this process. The other holds the clients'
/// counters.
///
/// `@unchecked Sendable`: the mappings live as long as this object, and their users synchronize
/// their own writes.
package final class RegionFiles: @unchecked Sendable {
    package let shape: RegionShape
    package let region: UnsafeMutableRawPointer
    package let counts: UnsafeMutableRawPointer
    package let descriptors: (region: Int32, counts: Int32)

    /// Allocates the memory, which takes tens of milliseconds for a large region.
    package init(_ shape: RegionShape) throws(NodeError) {
        self.shape = shape
        let (region, first) = try Self.map("kiln-near", shape.regionBytes, isReadOnly: true)
        do throws(NodeError) {
            let (counts, second) = try Self.map(
                "kiln-near-counts", shape.countsBytes, isReadOnly: false)
            self.region = region
            self.counts = counts
            descriptors = (first, second)
        } catch {
            munmap(region, shape.regionBytes)
            close(first)
            throw error
        }
        kiln_prefer_huge_pages(region, UInt(shape.regionBytes))
    }

    deinit {
        munmap(region, shape.regionBytes)
        munmap(counts, shape.countsBytes)
        close(descriptors.region)
        close(descriptors.counts)
    }

    private static func map(
        _ name: String, _ byteCount: Int, isReadOnly: Bool
    ) throws(NodeError) -> (UnsafeMutableRawPointer, Int32) {
        var address: UnsafeMutableRawPointer?
        let file = kiln_shared_memory(name, UInt(byteCount), isReadOnly ? 1 : 0, &address)
        guard file >= 0, let address else {
            throw .cannotShareMemory(bytes: byteCount, code: errno)
        }
        return (address, file)
    }

    /// The ID of this process's time namespace, or 0 if the kernel has no time namespaces.
    package static var timeNamespace: UInt32 {
        var status = stat()
        return stat("/proc/self/ns/time", &status) == 0
            ? UInt32(truncatingIfNeeded: status.st_ino) : 0
    }
}
