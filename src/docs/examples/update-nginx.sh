#!/bin/sh
# Writes the registered instances into nginx's upstream "web", and reloads nginx:
#
#     raft kv watch --prefix web/ --list -- update-nginx /etc/nginx/conf.d/web.conf
#
# Each line of the input is a key, a tab and a value. If this script fails, raft runs it again.
set -eu
file=${1:?name the file for the upstream}
trap 'rm -f "$file.new" "$file.old"' EXIT

# Host names are skipped too, because nginx rejects the whole file if one does not resolve.
LC_ALL=C awk -F '\t' '
  function is_ipv4(text,    bytes, i) {
    if (split(text, bytes, ".") != 4) return 0
    for (i in bytes) if (bytes[i] !~ /^(0|[1-9][0-9]*)$/ || bytes[i] + 0 > 255) return 0
    return 1
  }

  function is_ipv6(text,    groups) {
    # An IPv4 address at the end counts as two groups, and a final "::" as one.
    if (match(text, /:[^:]*$/) && is_ipv4(substr(text, RSTART + 1))) sub(/[^:]+$/, "0:0", text)
    sub(/::$/, "::0", text)
    if (text ~ /[^:][^:][^:][^:][^:]/) return 0 # A group has at most four digits.
    # Replace each group with 0, so that only the shape is left to check.
    groups = gsub(/[0-9A-Fa-f]+/, "0", text)
    if (groups == 8) return text ~ /^0(:0)*$/
    return groups < 8 && text ~ /^(0(:0)*)?::0(:0)*$/
  }

  function is_address(text,    host) {
    if (!match(text, /:[1-9][0-9]*$/) || substr(text, RSTART + 1) + 0 > 65535) return 0
    host = substr(text, 1, RSTART - 1)
    return host ~ /^\[.*\]$/ ? is_ipv6(substr(host, 2, length(host) - 2)) : is_ipv4(host)
  }

  BEGIN {
    print "upstream web {"
    print "  server 127.0.0.1:1 down; # Keeps the file valid if no instance is left."
  }
  is_address($2) { print "  server " $2 ";"; next }
  { printf "Skipped %s: \"%.60s\" is not an IP address with a port.\n", $1, $2 | "cat >&2" }
  END { print "}" }
' >"$file.new"

# nginx can test the file only in its place, so a signal must not separate these steps.
trap '' HUP INT TERM
touch "$file"
cp -p "$file" "$file.old"
mv "$file.new" "$file"
if ! nginx -t -q; then
  mv "$file.old" "$file"
  exit 1
fi
# Reload even if the file is unchanged, because the previous reload may have failed.
nginx -s reload
