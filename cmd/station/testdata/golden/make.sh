#!/usr/bin/env bash
# Usage: make.sh RELEASE STATION
# Uses the binary STATION to write one of every kind of stored data to the folder RELEASE, such as 0.1.0, which read.txtar reads back.
# Never run it for a release that has been published. It needs curl and PostgreSQL.
#
# Nothing in the archives may depend on the date on which a test reads them.
set -euo pipefail
[ $# = 2 ] || { echo "usage: make.sh RELEASE STATION" >&2; exit 2; }
golden=$(dirname "$(realpath "$0")")
release=$golden/$1
station=$(realpath "$2")
work=$(mktemp -d)
out=$work/release
pid=
PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)

# PostgreSQL refuses to run as root.
unprivileged() { if [ "$(id -u)" = 0 ]; then setpriv --reuid nobody "$@"; else "$@"; fi; }
cleanup() {
  [ -z "$pid" ] || kill -9 "$pid"
  [ ! -e "$work/pg/data/postmaster.pid" ] || unprivileged pg_ctl stop -s -D "$work/pg/data" -m immediate
  rm -rf "$work"
}
trap cleanup EXIT

station() { "$station" "$@"; }
await() {
  for _ in $(seq 600); do
    eval "$1" >/dev/null 2>&1 && return
    sleep 0.1
  done
  echo "timed out: $1" >&2
  exit 1
}
serve() {
  rm -f "$work/output"
  "$station" serve --listen 127.0.0.1:0 >"$work/output" &
  pid=$!
  await 'grep "is ready" "$work/output"'
}
halt() { kill -INT "$pid"; wait "$pid"; pid=; }
call() { curl -fsS -X "$1" -H 'Content-Type: application/json' -d "{\"name\":\"${3-}\"}" "$(cat data/address)/objects/$2"; }
deploy() { (cd "$work/project" && station deploy --url "$(cat "$OLDPWD/data/address")" --yes --message "$1"); }
pack() { tar -czf "$out/$1.tar.gz" --exclude ballast --owner 0 --group 0 "${@:2}"; }
# reimport replaces an object with an export, which pauses its jobs.
reimport() { station rm --yes "$1"; station import "$2" --as "$1"; }

mkdir -p "$out" "$work/standalone/scripts"
cp -R "$golden/project" "$work"
cd "$work/standalone"
cp ../project/station.hcl .
serve

sed -i 's/version two/version one/' ../project/scripts/shop.lua
deploy 'first release'
cp "$golden/project/scripts/shop.lua" ../project/scripts
deploy 'second release'
echo 'function GET() end' | station save gone -
station rm --yes gone
station token create reader --can read >token.txt
call PUT shop
await 'station jobs ls shop | grep ^failed'
call POST shop ada
call PUT club ada
call POST cart:a ada
call POST cart:b bob
call POST cart:gone eve
station rm --yes cart:gone
await 'call GET cart:a | grep "\"indexed\":2"'

# Leave two messages in a paused queue. The ledger has a receipt for the first.
call PUT till
station export till ../empty.tar
reimport till ../empty.tar
call POST till first
station export till ../queued.tar
station jobs resume till
await 'call GET ledger | grep first'
reimport till ../queued.tar
call POST till second
halt

# Messages and receipts last for a week, so postdate them. An edited line has no checksum.
sed -i -E '/^\\x00outbox/ s/"sent":"[0-9]{4}-..-..(.*)\t[0-9a-f]{8}$/"sent":"2099-01-01\1/' data/state/till/*.tsv
sed -i -E '/^\\x00~\\x00receipt/ s/"[0-9]{4}-..-..(.*)\t[0-9a-f]{8}$/"2099-01-01\1/' data/state/ledger/state.tsv
[ "$(cat data/state/till/*.tsv | grep -c '"sent":"2099')" = 2 ]
grep -q 'receipt.*"2099' data/state/ledger/state.tsv
serve
station export till ../postdated.tar
reimport till ../postdated.tar # so that the station writes the edited file again
halt

# A standalone station, killed with its last changes only in the journal.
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
pack standalone station.hcl data token.txt

# A backup and an export of that station.
serve
station backup create backup.tar
station export shop shop.tar
pack backup station.hcl backup.tar
pack export station.hcl shop.tar

# The same station as a cluster member, with a tombstone and a conflict.
station cluster init --cluster-listen 127.0.0.1:0
await 'call POST notes lost'
station export notes conflict.tar # a conflict is stored as an export
call POST notes kept
call POST cart:gone eve
station rm --yes cart:gone
await 'call GET cart:a | grep "\"indexed\":2"'
station cluster token >join-token.txt
halt
mkdir -p data/cluster/conflicts
mv conflict.tar data/cluster/conflicts/notes.station3.1-4-6b2f2b3c012257.tar
pack member station.hcl data token.txt join-token.txt

# The same data on PostgreSQL.
chmod 755 "$work"
mkdir -m 777 "$work/pg"
mkdir -p "$work/postgres/scripts"
cd "$work/postgres"
unprivileged initdb -D ../pg/data -U station -A trust -E UTF8 --no-locale --no-sync >/dev/null
unprivileged pg_ctl start -s -D ../pg/data -l ../pg/log -o "-c listen_addresses= -k $work/pg"
export STATION_STORAGE_URL="postgres://station@/postgres?host=$work/pg"
printf '\nlease_seconds = 3600\nstorage "postgres" {}\n' | cat ../project/station.hcl - >station.hcl
serve
station backup restore --yes ../standalone/backup.tar
station jobs resume shop
station token create reader --can read >token.txt
halt
pg_dump --schema station --no-owner --no-privileges "$STATION_STORAGE_URL" >dump.sql
pack postgres station.hcl dump.sql token.txt

mkdir -p "$release"
cp "$out"/* "$release"
