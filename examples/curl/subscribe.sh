# Follows topics, and resumes after a disconnect. Payloads that are not UTF-8 appear in base64.
url=http://127.0.0.1:2379/v1
revision=
trap 'kill $! 2>/dev/null' EXIT

while true; do
  exec 3< <(exec curl -fsSN "$url/topics/builds.%3E/subscribe?start=earliest" \
    -H 'accept: application/x-ndjson' -H "last-event-id: $revision")
  while read -r -t 30 item <&3; do  # Members send a heartbeat every 10 seconds.
    case $(jq -r .type <<<"$item") in
      messages) jq -r '.messages[].payload' <<<"$item"; revision=$(jq .revision <<<"$item") ;;
      truncated | error) echo "$item" >&2 ;;  # `truncated` reports expired messages.
    esac
  done
  kill $! 2>/dev/null
  sleep 1
done
