# For the shell scripts that use `phalanx dev`. Sourcing it makes the directory $work. At the end, the processes in
# $started are stopped and the directory is removed. After a failure, the ends of its logs are shown.
work=$(mktemp -d)
started=()
# Whatever is waited for happens within this time, or never.
TIMEOUT_S=120

stop_all() {
  local process
  for process in "${started[@]}"; do kill "$process" 2>/dev/null || true; done
  wait
  started=()
}

clean_up() {
  local status=$?
  stop_all
  [ "$status" = 0 ] || tail --verbose --lines 20 "$work"/*.log >&2 || true
  rm -rf "$work"
}
trap clean_up EXIT

# await WHAT COMMAND...: until it succeeds.
await() {
  local end=$((SECONDS + TIMEOUT_S))
  until "${@:2}" >/dev/null; do
    [ $SECONDS -lt $end ] || { echo "timed out waiting until $1" >&2; exit 1; }
    sleep 0.1
  done
}

# start_cluster BINARY [NAME]: starts three nodes with their data in $work/NAME and their output in $work/NAME.log,
# and sets $port and $servers. NAME is `dev` by default. A cluster that is started again gets the same ports.
start_cluster() {
  local name=${2:-dev}
  [ -e "$work/$name.port" ] ||
    PYTHONPATH=testing/harness python3 -B -c 'import phalanx_harness; print(phalanx_harness.free_dev_port())' \
      >"$work/$name.port"
  port=$(<"$work/$name.port")
  : >"$work/$name.log"
  # The guides need the gateways' customary ports. Released binaries lack the option.
  local options=()
  [[ $("$1" dev --help) != *--gateways* ]] || options=(--gateways none)
  "$1" dev --data "$work/$name" --port "$port" "${options[@]}" >>"$work/$name.log" 2>&1 &
  started+=($!)
  await "cluster $name is ready" is_ready $! "$work/$name.log"
  servers="127.0.0.1:$port,127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2))"
}

# is_ready PID LOG. The nodes respond earlier, but until this line `dev` takes a killed node for a failed start.
is_ready() {
  kill -0 "$1" 2>/dev/null || { cat "$2" >&2; exit 1; }
  grep --quiet '^ready' "$2"
}
