# For the steps that run an example against `phalanx dev`. Sourcing it makes the directory $work, which is
# removed at the end, after the cluster has stopped.
work=$(mktemp -d)
cluster=
finish() {
  if [ -n "$cluster" ]; then kill -TERM "$cluster" 2>/dev/null || true; wait "$cluster" 2>/dev/null || true; fi
  rm -rf "$work"
}
trap finish EXIT

# start_cluster BINARY: starts three nodes with their data in $work/data, and sets $servers. It waits until
# `dev` is ready: before that, `dev` takes a killed node for a failed start and stops the other two.
start_cluster() {
  local port
  port=$(PYTHONPATH=.ci python3 -B -c 'import watched_cluster; print(watched_cluster.free_ports()[0])')
  "$1" dev --data "$work/data" --port "$port" >"$work/dev.log" 2>&1 &
  cluster=$!
  until grep --quiet --no-messages '^ready' "$work/dev.log"; do
    kill -0 "$cluster" 2>/dev/null || { cat "$work/dev.log" >&2; exit 1; }
    sleep 0.1
  done
  servers="127.0.0.1:$port,127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2))"
}
