# The steps of .ci/run, one function for each: step_NAME. A step that cannot run here returns 2.

source .ci/like-clippy.sh

target=${CARGO_TARGET_DIR:-target}
phalanx=$target/release/phalanx
# Built with the tests: in one build with the release binary it would give that other dependencies than
# `cargo run` has.
jepsen=$target/debug/jepsen
# Lints have a folder of their own. Cargo locks it, and steps that build would otherwise wait for them.
lint_target=$target/lint
EXAMPLES=(order-processing notifications iot-ingest exactly-once)
# Compilers get only the processor time that tests leave. Most steps wait for the release build, so it comes
# before the rest.
RELEASE_NICENESS=10
IDLE_NICENESS=19

# run_cargo NICENESS FOLDER ARGUMENTS...: runs cargo, which builds into FOLDER. Cargo takes a kept dependency
# for current without reading it, so one that was damaged between two runs would fail every later run. If the
# compiler cannot load one, all are built again.
run_cargo() {
  local command=(nice -n "$1" cargo "${@:3}")
  local errors=$logs/cargo-$BASHPID
  local status
  { "${command[@]}" 2>&1 >&3 | tee "$errors" >&2; status=${PIPESTATUS[0]}; } 3>&1
  if [ "$status" -ne 0 ] && [ -n "${BUILD_CACHE:-}" ] && grep -Eq '^error\[E(046[0-4]|0786)\]' "$errors"; then
    echo "a kept dependency cannot be loaded: building without the cache"
    rm -rf "${2:?}"/{.fingerprint,build,deps}
    "${command[@]}"
    return
  fi
  return "$status"
}

step_test-build() { run_cargo 0 "$target/debug" test --workspace --locked --no-run; }
step_tests() { cargo test --workspace --locked; }

# The tests have built it: debug assertions and overflow checks are on.
step_simulation() {
  local sweep=(nice -n "$IDLE_NICENESS" "$target/debug/phalanx-sim" sweep --check-determinism 2)
  "${sweep[@]}" --seeds 12 && "${sweep[@]}" --transport message --seeds 80
}

step_format() { cargo fmt --all --check; }
step_licences() { .ci/licences; }
step_python-lint() { .ci/python-lint; }
step_one-crate() { .ci/one-crate; }
step_proto-api() { .ci/proto-api; }
step_rust-api() { nice -n "$IDLE_NICENESS" .ci/rust-api "$lint_target"; }
step_released-build() { nice -n "$RELEASE_NICENESS" .ci/released binaries; }

# The tests of the installer, the build cache, and the judge of .ci/kubernetes.
step_scripts() {
  testing/harness/run testing/harness/tests/test_install.py &&
    testing/harness/run .ci/tests/test_build_cache.py &&
    testing/harness/run testing/kubernetes/tests/test_ledger.py
}

step_clippy() {
  run_cargo "$IDLE_NICENESS" "$lint_target/debug" \
    clippy --workspace --all-targets --locked --target-dir "$lint_target" -- -D warnings
}

step_documentation() {
  RUSTDOCFLAGS="-D warnings" like_clippy run_cargo "$IDLE_NICENESS" "$lint_target/debug" \
    doc --workspace --locked --no-deps --quiet --target-dir "$lint_target"
}

step_release-build() {
  run_cargo "$RELEASE_NICENESS" "$target/release" \
    build --release --locked -p phalanx-cli -p phalanx-budget "${EXAMPLES[@]/#/--package=}"
}

# One of the tests, on the binary that users get.
step_no-canaries() {
  PHALANX_BINARY=$(realpath "$phalanx") \
    cargo test --workspace --locked --test it -- --exact canaries::no_planted_bug_is_in_the_binary
}

step_budgets() { nice -n "$IDLE_NICENESS" .ci/budgets; }
step_faults() { "$jepsen" smoke --binary "$phalanx"; }
step_rolling-upgrade() { .ci/rolling-upgrade "$phalanx" "$jepsen"; }
step_guides() { .ci/guides; }
step_manual() { python3 -B .ci/checks/manual.py; }

step_rust-examples() {
  local example
  for example in "${EXAMPLES[@]}"; do
    "$target/release/$example" || return
  done
}

step_python-client() { .ci/python-client "$phalanx"; }
step_test-double() { .ci/test-double "$phalanx"; }
step_python-example() { .ci/python-example "$phalanx"; }
step_typescript-example() { .ci/typescript-example "$phalanx"; }
step_go-example() { .ci/go-example "$phalanx"; }
step_sqs() { .ci/gateway-sqs "$phalanx"; }
step_rabbitmq() { .ci/gateway-amqp "$phalanx"; }
step_kafka() { .ci/gateway-kafka "$phalanx"; }
step_pubsub() { .ci/gateway-pubsub "$phalanx"; }
step_servicebus() { .ci/gateway-servicebus "$phalanx"; }
step_amqp10() { .ci/gateway-amqp10 "$phalanx"; }
step_round-trip() { .ci/round-trip "$phalanx"; }
step_dead-letters() { .ci/with-clients crates/cli/tests/clients/dead_letters.py "$(realpath "$phalanx")"; }
step_partitioned() { .ci/with-clients crates/cli/tests/clients/partitioned.py "$(realpath "$phalanx")"; }
step_migrate() { .ci/migrate "$phalanx"; }
step_console() { .ci/console "$phalanx"; }
step_monitoring() { .ci/monitoring "$phalanx"; }
step_deployment() { .ci/deployment "$phalanx"; }
step_packages() { .ci/packages "$phalanx"; }
step_object-store() { .ci/object-store "$phalanx"; }
# Only the training: the two builds around it would take another 45 minutes.
step_pgo-training() { deploy/pgo/train "$phalanx" 1; }
step_image() { testing/harness/install debian debootstrap iproute2 && deploy/docker/try-image "$phalanx"; }

# The steps of `.ci/run quick`. The whole run leaves them out, because it does the same for everything.

# on_changed_crates COMMAND OPTIONS...: runs that command of cargo for them, if there are any.
on_changed_crates() {
  local names crates
  names=$(.ci/changed-crates) || return
  read -ra crates <<<"$names"
  echo "changed crates: ${names:-none}"
  [ -z "$names" ] || cargo "$1" --locked "${crates[@]/#/--package=}" "${@:2}"
}

step_changed-clippy() { on_changed_crates clippy --all-targets -- -D warnings; }
step_changed-tests() { on_changed_crates test; }

step_changed-python() {
  local base
  local places=('*.py' '*.pyi' '*pyproject.toml' .ci ruff.toml mypy.ini)
  base=$(git merge-base HEAD "${QUICK_BASE:-main}") || return 2
  if git diff --quiet "$base" -- "${places[@]}" && [ -z "$(git ls-files --others --exclude-standard -- "${places[@]}")" ]; then
    echo "no Python has changed"
  else
    .ci/python-lint
  fi
}
