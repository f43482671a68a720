# like_clippy COMMAND...: runs it with the variables that the step `clippy` gives cargo. Then `cargo doc` takes
# the crates that clippy has checked, and does not check each of them again.
like_clippy() {
  RUSTC_WORKSPACE_WRAPPER=$(rustc --print sysroot)/bin/clippy-driver \
    CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__ "$@"
}
