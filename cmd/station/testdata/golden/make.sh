#!/usr/bin/env bash
# Usage: make.sh RELEASE STATION
# Uses the binary STATION to write one of every kind of stored data to the folder RELEASE, such as 0.3.0, which read.txtar reads back.
# Never run it for a release that has been published. It needs curl, Python, PostgreSQL, restic, rclone, and the ports 17001 to 17004.
#
# Nothing in the archives may depend on the date on which a test reads them.
set -euo pipefail
[ $# = 2 ] || { echo "usage: make.sh RELEASE STATION" >&2; exit 2; }
golden=$(dirname "$(realpath "$0")")
release=$golden/$1
station=$(realpath "$2")
work=$(mktemp -d)
out=$work/release
PATH=$PATH:$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)

# PostgreSQL refuses to run as root.
unprivileged() { if [ "$(id -u)" = 0 ]; then setpriv --reuid nobody "$@"; else "$@"; fi; }
cleanup() {
  jobs -pr | xargs -r kill -9
  [ ! -e "$work/pg/data/postmaster.pid" ] || unprivileged pg_ctl stop -s -D "$work/pg/data" -m immediate
  rm -rf "$work"
}
trap cleanup EXIT

station() { "$station" "$@"; }
await() {
  local deadline=$((SECONDS + 120))
  while [ $SECONDS -lt $deadline ]; do
    eval "$1" >/dev/null 2>&1 && return
    sleep 0.2
  done
  echo "timed out: $1" >&2
  exit 1
}
# serve starts a station in the current folder. halt and crash end it.
serve() {
  "$station" serve --listen 127.0.0.1:0 "$@" &
  echo $! >pid
  await 'station plugin ls'
}
ready() { await 'curl -fsS "$(cat data/address)/health/ready"'; }
halt() { kill -INT "$(cat pid)"; wait "$(cat pid)"; }
crash() {
  processes="$(cat pid) $(pgrep -P "$(cat pid)")"
  kill -STOP $processes
  kill -9 $processes
  wait "$(cat pid)" || true
}
# peer runs a command in the folder of station N. member starts station N.
peer() { mkdir -p "../station$1/scripts"; cd "../station$1"; "${@:2}"; cd ../standalone; }
member() {
  cp ../project/station.hcl .
  serve --station-id "station$1" --cluster-listen "127.0.0.1:1700$1" --join 127.0.0.1:17001 --join-token "$join_token"
}
call() { curl -fsS -X "$1" -H 'Content-Type: application/json' -d "{\"name\":\"${3-}\"}" "$(cat data/address)/objects/$2"; }
as_user() { curl -fsS -b ../cookies -c ../cookies "${@:2}" "$(sed s/127.0.0.1/club.localhost/ data/address)/$1"; }
deploy() { (cd "$work/project" && station deploy --url "$(cat "$OLDPWD/data/address")" --yes --message "$1"); }
pack() {
  tar -czf "$out/$1.tar.gz" --exclude ballast --exclude replaced --owner 0 --group 0 "${@:2}" -C "$work/standalone" login.txt
}
# recreate replaces an object with a backup, which pauses its jobs.
recreate() { station rm --yes "$1"; station restore "$1" --from "$2"; }
open_request() { call POST agent "http://$STATION_OUTGOING/"; await 'station jobs ls agent | grep ^open'; }

python3 "$golden/outside.py" >"$work/ports" &
await '[ -s "$work/ports" ]'
read -r dns_port http_port <"$work/ports"
export STATION_OUTGOING=127.0.0.1:$http_port

mkdir -p "$out" "$work/standalone/scripts"
cp -R "$golden/project" "$work"
cd "$work/standalone"
sed "s/127.0.0.1:1/127.0.0.1:$dns_port/" ../project/station.hcl >station.hcl
serve
ready
cp ../project/station.hcl . # only this first run has a name server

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
call POST vault secret

# An imported account, a removed one, and one with an API key and a second factor. Sessions expire, so no test reads them.
call PATCH club bob
call PUT club eve
call DELETE club eve
call PUT club ida
as_user login -d 'name=ida&password=golden password'
key=$(as_user login/keys -d 'action=create&name=golden' | grep -oE 'key_[A-Za-z0-9_-]+\.\w+')
seed=$(as_user login/factor | tr -d ' ' | grep -oE '>[A-Z2-7]{32}<' | tr -d '<>')
recovery=$(as_user login/factor -d "action=enable&otp=$(call GET "club/otp/$seed")" | grep -m 1 -oE '([a-z2-7]{4}-){3,}[a-z2-7]{4}')
echo "key=$key recovery=$recovery" >login.txt

# A tenant with a mounted instance and a verified domain, and a retired name.
station create team:ada '{"domain": "boards.example"}'
call POST room:team.ada.lobby tea
await 'call GET team:ada && grep boards.example data/domains.json'
station create team:eve
station rm --yes team:eve

# Leave two messages in a paused queue. The ledger has a receipt for the first.
call PUT till
station backup create till --to ../empty.tar
recreate till ../empty.tar
call POST till first
station backup create till --to ../queued.tar
station jobs resume till
await 'call GET ledger | grep first'
recreate till ../queued.tar
call POST till second
halt

# Messages and receipts last for a week, so postdate them. An edited line has no checksum.
sed -i -E '/^\\x00outbox/ s/"sent":"[0-9]{4}-..-..(.*)\t[0-9a-f]{8}$/"sent":"2099-01-01\1/' data/state/till/*.tsv
sed -i -E '/^\\x00~\\x00receipt/ s/"[0-9]{4}-..-..(.*)\t[0-9a-f]{8}$/"2099-01-01\1/' data/state/ledger/state.tsv
[ "$(cat data/state/till/*.tsv | grep -c '"sent":"2099')" = 2 ]
grep -q 'receipt.*"2099' data/state/ledger/state.tsv
serve
ready
station backup create till --to ../postdated.tar
recreate till ../postdated.tar # so that the station writes the edited file again
call PATCH till "http://$STATION_OUTGOING/" # a long request that waits
halt

# A standalone station, killed with its last changes only in the journal.
cp -R data ../synced
serve
ready
open_request
call POST shop warm
call POST shop eve
call DELETE shop
crash
grep -q 'of eve' data/journal/*.tsv
cp -R ../synced/logs ../synced/state data # lose the writes that were not synced, as a power failure would
pack standalone station.hcl data token.txt

# Backups of that station: a whole one, one of a tenant, and the one that reverses a restore of that tenant as a copy.
serve
ready
open_request
station backup create --to backup.tar
station backup create team:ada --to tenant.tar
rm -rf data/replaced
station restore --from tenant.tar --as team:ida
cp data/replaced/*.tar replaced.tar
station restore --from replaced.tar --yes
pack backup station.hcl backup.tar tenant.tar replaced.tar
recreate agent backup.tar

# The same station as a cluster member. It takes a write while its peers are down, which becomes a conflict.
station cluster init --cluster-listen 127.0.0.1:17001
await 'call POST notes first'
join_token=$(station cluster token)
for n in 2 3; do peer $n member $n; peer $n ready; done
await '[ "$(station cluster members -o json | grep -o "is_voter.: *true" | wc -l)" = 3 ]'
for n in 2 3; do await "station state get notes@station$n last"; done
for n in 2 3; do await "station cluster drain station$n"; done # keeps all objects on station1
for n in 2 3; do peer $n crash; done
await 'call POST notes lost'
crash
for n in 2 3; do peer $n member $n; done
peer 2 await 'station cluster drain --undo && call POST notes kept'
serve --cluster-listen 127.0.0.1:17001
await 'station cluster conflicts ls | grep ^notes'
for n in 2 3; do await "station cluster drain station$n && station cluster remove station$n"; peer $n halt; done

# The remaining member also gets a tombstone.
call POST cart:gone eve
station rm --yes cart:gone
await 'call GET cart:a | grep "\"indexed\":2"'
station cluster token >join-token.txt
halt
pack member station.hcl data token.txt join-token.txt

# The same data in a bucket. The changes after the backup are only in the log.
mkdir -p "$work/bucket/scripts" "$work/s3/bucket"
cd "$work/bucket"
cp -R "$golden/../../e2e/stationtest/testdata/restic" ../s3/bucket/repository
export RESTIC_PASSWORD=correct-horse-battery RESTIC_CACHE_DIR=$work/cache AWS_ACCESS_KEY_ID=golden AWS_SECRET_ACCESS_KEY=golden
rclone serve s3 ../s3 --addr 127.0.0.1:17004 --auth-key golden,golden --config '' &
await 'curl 127.0.0.1:17004'
printf '\nsecrets = ["API_KEY"]\nbackup {\n  to = "s3:http://127.0.0.1:17004/bucket/repository"\n}\n' |
  cat ../project/station.hcl - >station.hcl
API_KEY=golden-secret serve
ready
station restore --yes --from ../standalone/backup.tar
echo 'function GET() end' | station save gone -
await 'station backup create'
snapshots=$(ls ../s3/bucket/repository/snapshots)
station jobs resume shop
station token create reader --can read >token.txt
station rm --yes gone
recreate vault ../standalone/backup.tar
echo 'function POST(request) state.set("name", request.name) files.put("name.txt", request.name) log.info("logged") end' |
  station save late -
call POST late ada
printf 'id,price\n1,2.5\n' >prices.csv
station state import late price: prices.csv --key id --yes
station create team:old
call POST room:team.old.lobby coffee
station rename team:old team:new --yes
halt
[ "$(ls ../s3/bucket/repository/snapshots)" = "$snapshots" ]
pack bucket token.txt -C ../s3/bucket repository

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
ready
station restore --yes --from ../standalone/backup.tar
station jobs resume shop
station token create reader --can read >token.txt
halt
pg_dump --schema station --no-owner --no-privileges "$STATION_STORAGE_URL" >dump.sql
pack postgres station.hcl dump.sql token.txt

mkdir -p "$release"
cp "$out"/* "$release"
