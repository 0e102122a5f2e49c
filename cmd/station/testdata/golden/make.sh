#!/usr/bin/env bash
# Usage: make.sh STATION
# Rewrites standalone.tar.gz and member.tar.gz with the given station binary. Run it only after you raise a format number.
set -euo pipefail
station=$(realpath "$1")
golden=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
pid=
trap '[ -z "$pid" ] || kill -9 "$pid"; rm -rf "$work"' EXIT

await() {
  for _ in $(seq 300); do
    eval "$1" >/dev/null 2>&1 && return
    sleep 0.1
  done
  echo "timed out: $1" >&2
  exit 1
}
serve() {
  "$station" serve --listen 127.0.0.1:0 >out &
  pid=$!
  await 'grep "is ready" out'
}
halt() { kill -INT "$pid"; wait "$pid"; pid=; rm out; }
call() { curl -fsS -X "$1" -H 'Content-Type: application/json' -d "{\"name\":\"${3-}\"}" "$(cat data/address)/objects/$2"; }
pack() { tar -czf "$golden/$1.tar.gz" --exclude ballast --owner 0 --group 0 "${@:2}"; }

# The scripts come from the previous fixtures.
for name in standalone member; do
  mkdir "$work/$name"
  tar -xzf "$golden/$name.tar.gz" -C "$work/$name" scripts
done

cd "$work/standalone"
mv scripts/shop.lua second.lua
sed 's/version two/version one/' second.lua >scripts/shop.lua
echo 'function GET() end' >scripts/gone.lua
serve
"$station" save shop second.lua --message 'second version'
"$station" rm --yes gone
call PUT shop
await '"$station" jobs ls shop | grep ^failed'
call POST shop ada
halt
cp -R data ../synced
serve
processes="$pid $(pgrep -P "$pid")"
call POST shop warm
call POST shop eve
call DELETE shop
kill -STOP $processes
kill -9 $processes
pid=
grep -q 'of eve' data/journal/*.tsv
cp -R ../synced/logs ../synced/state data # lose the writes that were not synced, as a power failure would
cp -R . ../copy
cd ../copy
rm out
serve
"$station" export shop ../standalone/shop.tar
halt
cd ../standalone
pack standalone data scripts shop.tar

cd "$work/member"
serve
"$station" cluster init --cluster-listen 127.0.0.1:0
await 'call POST notes lost'
"$station" export notes conflict.tar # a conflict is stored as an export
call POST notes kept
"$station" cluster token >token.txt
halt
mkdir -p data/cluster/conflicts
mv conflict.tar data/cluster/conflicts/notes.station3.1-4-6b2f2b3c012257.tar
pack member data scripts token.txt
