import NodeTransport

/// The way in which this executable was built.
enum Build {
    /// False for the executable of `make demo` and for a debug build, which are many times slower.
    static var isOptimised: Bool {
        #if KILN_UNOPTIMISED || DEBUG
            false
        #else
            true
        #endif
    }

    /// The output of `--version`; scripts/install looks for "not optimised" in it.
    static var version: String {
        "kiln \(KilnVersion.current)"
            + (isOptimised ? "" : " (not optimised; `make build` makes the release build)")
    }

    /// The warning of commands whose speed matters; nil if the executable is optimised.
    static var warning: String? {
        isOptimised
            ? nil
            : "this executable is not optimised, so do not measure or deploy it;"
                + " `make build` makes the release build"
    }
}
