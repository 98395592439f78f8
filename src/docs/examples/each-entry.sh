#!/bin/bash
# Runs a command for each entry of the log. See `raft help locks process-each-entry`.
set -e
key="offsets/${RAFT_LOCK:?run this script under raft lock}"
offset=$(raft kv get "$key") || [ $? = 9 ] # Code 9 means that there is no offset yet.
while read -r entry; do
  "$@" <<<"$entry"
  raft kv put "$key" "$(jq .index <<<"$entry")" >/dev/null
done < <(raft log --follow --json --from $((offset + 1)))
exit 1 # The loop ends only if raft log has failed.
