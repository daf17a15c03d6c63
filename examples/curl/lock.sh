# Runs a command under a lock: bash lock.sh NAME COMMAND...
# It calls acquire/wait, because acquire returns 200 even if the request is only queued.
set -eumo pipefail  # -m gives each job its own process group.
[ ! -t 0 ] || exec </dev/null  # A job that reads the terminal would be stopped.
url=http://127.0.0.1:2379/v1
lock=$url/locks/$(jq -rn --arg name "$1" '$name | @uri'); shift
api() { curl -fsS --max-time 2 -H 'content-type: application/json' "$@"; }
lost() { echo "the lock is lost" >&2; exit 75; }

confirmed=$SECONDS job=
session=$(api "$url/sessions" -d '{"ttl_ms": 15000}' | jq -er .session)
# Stop the command first, because closing the session releases the lock.
trap 'kill -KILL -- "-$job" 2>/dev/null || true
      api -X DELETE "$url/sessions/$session" &>/dev/null || true' EXIT

alive() {
  status=$(api -X POST "$url/sessions/$session/keepalive" -o /dev/null -w '%{http_code}')
  [ "$status" != 404 ] || lost
  [ "$status" = 200 ]
}
held() {  # An operator can revoke a live session's lock.
  alive && ticket=$(api "$lock/tickets/$session") || return 1
  [ "$(jq -r .state <<<"$ticket")" = granted ] || lost
}
run_while() {  # run_while CHECK COMMAND...
  "${@:2}" & job=$!
  while sleep 0.5; kill -0 "$job" 2>/dev/null; do
    [ -z "$(jobs -sp)" ] || { echo "the command was stopped" >&2; exit 1; }
    sent=$SECONDS
    if "$1"; then confirmed=$sent; elif ((SECONDS - confirmed >= 7)); then lost; fi
  done
  wait "$job"
}
acquire() {  # Reusing the ticket keeps the queue position across retries.
  until status=$(api "$lock/acquire/wait" --max-time 20 -o /dev/null -w '%{http_code}' 2>/dev/null \
    -d '{"session": "'$session'", "owner": "script", "ticket": "'$session'"}')
  do
    if [[ $status = 4?? && $status != 429 ]]; then echo "refused: HTTP $status" >&2; return 1; fi
    sleep 1  # Retry after a timeout or outage.
  done
}

run_while alive acquire
until held; do ((SECONDS - confirmed < 7)) || lost; sleep 0.5; done
FENCING_TOKEN=$(jq .token <<<"$ticket") run_while held "$@"
