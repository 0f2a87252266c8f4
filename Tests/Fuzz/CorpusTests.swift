import ClientLearning
import ControlPlane
import Placement
import TestScripts
import Testing

/// Replays the committed corpora through the fuzz targets; `make fuzz` searches for new inputs.
@Suite struct CorpusTests {
    @Test func requestParser() {
        #expect(FuzzCorpus("RequestParserFuzz").replay(fuzzRequestParser) > 0)
    }

    @Test func binaryRequests() {
        #expect(FuzzCorpus("BinaryRequestFuzz").replay(fuzzBinaryRequests) > 0)
    }

    @Test func messages() {
        #expect(FuzzCorpus("MessageFuzz").replay(fuzzMessages) > 0)
    }

    @Test func controlPlane() {
        #expect(FuzzCorpus("ControlPlaneFuzz").replay(fuzzControlPlane) > 0)
    }

    @Test func clusterStates() throws {
        let corpus = FuzzCorpus("ClusterStateFuzz")
        #expect(corpus.replay(fuzzClusterState) > 0)
        // The fuzzer would not find a whole crossing by itself.
        let seed = try #require(corpus.inputs.first { $0.name == "seed-crossing" })
        #expect(clusterState(after: seed.bytes).topology?.function.text == "crc32-mod-2")
    }

    @Test func clientSamples() throws {
        let corpus = FuzzCorpus("ClientSampleFuzz")
        #expect(corpus.replay(fuzzClientSamples) > 0)
        let seed = try #require(corpus.inputs.first { $0.name == "seed-modulo" })
        #expect(learnerOutcome(for: seed.bytes)?.adoption?.function.text == "crc32-mod-3")
    }

    @Test func toolInput() {
        #expect(FuzzCorpus("ToolInputFuzz").replay(fuzzToolInput) > 0)
    }

    @Test func logFiles() {
        #expect(FuzzCorpus("LogFileFuzz").replay(fuzzLogFile) > 0)
    }

    @Test func guestFrames() {
        #expect(FuzzCorpus("GuestFrameFuzz").replay(fuzzGuestFrames) > 0)
    }

    @Test func peerFrames() {
        #expect(FuzzCorpus("PeerFrameFuzz").replay(fuzzPeerFrames) > 0)
    }

    @Test func configurationFiles() {
        #expect(FuzzCorpus("ConfigurationFuzz").replay(fuzzConfiguration) > 0)
    }

    @Test func handoverRecords() {
        #expect(FuzzCorpus("HandoverFuzz").replay(fuzzHandover) > 0)
    }

    @Test func accountLists() {
        #expect(FuzzCorpus("AccountListFuzz").replay(fuzzAccountList) > 0)
    }
}
