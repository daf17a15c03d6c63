# Registers an instance and sends heartbeats. After a 404, it registers again.
set -o pipefail
url=http://127.0.0.1:2379/v1
api() { curl -fsS --max-time 2 -H 'content-type: application/json' "$@"; }
session=
trap 'api -X DELETE "$url/sessions/$session" >/dev/null' EXIT

while true; do
  if session=$(api "$url/sessions" -d '{"ttl_ms": 10000}' | jq -er .session) &&
    api "$url/services/orders/instances" -o /dev/null \
      -d '{"session": "'$session'", "instance": "orders-1", "address": "10.0.0.5", "port": 8080}'
  then
    heartbeat="$url/services/orders/instances/orders-1/keepalive?session=$session"
    until [ "$(api -X POST "$heartbeat" -o /dev/null -w '%{http_code}')" = 404 ]; do sleep 2; done
  fi
  sleep 1
done
