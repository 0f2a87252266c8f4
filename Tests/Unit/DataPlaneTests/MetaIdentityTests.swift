// Item metadata in meta commands: the key, the CAS value, and the one-line summary.
import Testing

@Suite struct MetaIdentityTests {
    @Test("a client that names the item's CAS is not sent the value it has")
    func leavesOutKnownValues() {
        ConversationScript(
            #"""
            > ms a 2 E77\r\nhi
            HD
            > mg a C77 v c s
            HD c77 s2
            > mg a v C77
            HD
            > mg a C76 v c
            VA 2 c77
            hi
            > mg a C77
            HD
            > mg b C77 v
            EN
            """#
        ).run()
    }

    @Test func binaryKeysAreAnsweredAsTheyWereStored() {
        ConversationScript(
            #"""
            > ms Zm9v 2 b k F3\r\nhi
            HD kZm9v b
            > mg foo v k
            VA 2 kZm9v b
            hi
            > mg Zm9v b k v f
            VA 2 kZm9v b f3
            hi
            > get foo
            VALUE foo 3 2
            hi
            END
            > me foo
            ME Zm9v exp=-1 la=0 cas=1 fetch=yes cls=1 size=68
            > ms foo2 1\r\n1
            HD
            > mg Zm9vMg== b k
            HD kfoo2
            # A control byte is no reason for base64: "a<TAB>b".
            > ms a	b 1\r\n1
            HD
            > mg YQli b k
            HD ka	b
            # A key that was not stored in base64 and can't be sent as it is: "a b".
            > mg YSBi b N30 k
            HD kYSBi b W
            > md YSBi b k
            HD kYSBi b
            """#
        ).run()
    }

    @Test func aChosenCASIsWhatClientsSeeAndCompare() {
        ConversationScript(
            #"""
            > ms a 1 E1000 c\r\n1
            HD c1000
            > gets a
            VALUE a 0 1 1000
            1
            END
            > cas a 0 0 1 1\r\n2
            EXISTS
            > ms a 1 C1000 E2000\r\n2
            HD
            > mg a c
            HD c2000
            > touch a 60
            TOUCHED
            > mg a c
            HD c2000
            > md a I E3000
            HD
            > mg a c
            HD c3000 X W
            > ms a 1 C2999 I E4000 c\r\n3
            HD c4000
            > mg a c
            HD c4000 Z X
            > cas a 0 0 1 4000\r\n4
            STORED
            > gets a
            VALUE a 0 1 5
            4
            END
            > mg n N0 E77 c
            HD c77 W
            > ma m N0 E88 c
            HD c88
            > ma m E99 c
            HD c99
            > ma m c
            HD c9
            > append a 0 0 1\r\n4
            STORED
            > ms a 1 MA E5000 c\r\n4
            HD c5000
            """#
        ).run()
    }

    @Test func debugShowsOneLine() {
        ConversationScript(
            #"""
            > me a
            EN
            > ms a 1\r\n1
            HD
            > me a
            ME a exp=-1 la=0 cas=1 fetch=no cls=1 size=61
            > set e 5 60 2\r\nhi
            STORED
            + 10
            > me e
            ME e exp=50 la=10 cas=2 fetch=no cls=1 size=66
            > get a
            VALUE a 0 1
            1
            END
            > me a
            ME a exp=-1 la=10 cas=1 fetch=yes cls=1 size=61
            """#
        ).run()
    }
}
