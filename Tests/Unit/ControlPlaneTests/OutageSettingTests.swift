import Placement
import Testing

@testable import ControlPlane

/// The cluster's choice between soft answers and errors.
@Suite struct OutageSettingTests {
    /// Older releases read the command as a renewal, so it must start an epoch just as that does.
    @Test func aChangeIsARenewalWithOneMoreField() throws {
        var state = try CoordinatorState(founding: 2, member("a"), RingSettings())
        for (epoch, softly) in zip(UInt64(2)..., [true, true, false]) {
            let command = Command.answer(softly: softly)
            #expect(command.protobuf.starts(with: Command.newEpoch.protobuf))
            #expect(state.apply(command) == .changed(epoch: epoch))
            let restored = try CoordinatorState(snapshot: state.protobuf)
            #expect(restored.topology?.ring.answersSoftly == softly)
        }
    }

    @Test func theSettingOutlastsOtherChanges() throws {
        var state = try CoordinatorState(
            founding: 2, member("a"), RingSettings(answersSoftly: true))
        for command in [Command.join(member("b")), .flush, .newEpoch] { _ = state.apply(command) }
        #expect(state.topology?.epoch == 4 && state.topology?.ring.answersSoftly == true)
    }
}
