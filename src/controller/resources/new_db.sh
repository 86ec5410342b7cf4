#!/bin/sh
# The container `new-db`. It runs at the top of the volume.
# shellcheck disable=SC2154 # new_db.rs sets the variables

# Lists the files on the volume that match. Some storage keeps its snapshots in hidden directories.
files() {
  find . -xdev '(' -name lost+found -o -name '.?*' ! -name .well-known ')' -prune -o -type f -size +0 '(' "$@" ')' -print
}
# Lists all that `stellar-core new-db` would delete, and the usual names of a ledger in other places.
ledger_files() {
  files -path './buckets/*' -o -name 'bucket-*.xdr*' -o -name '*.db' -o -name '*-wal' -o -name '*.sqlite*' \
    -o -name PG_VERSION -o -name stellar-history.json
}
# Names the first entries at the top of the volume that hold the files of a list.
names() {
  printf '%s\n' "$1" | sed 's|^\./||; s|/.*|/|' | sort -u | head -n 4 | cut -c 1-40 | tr '\n' ' '
}
# Moves all that `new-db` would delete into a new hidden directory beside it, so that nothing leaves its mount.
set_aside() {
  set -- ./buckets
  for file in ${sqlite:+"$sqlite" "$misc"}; do
    case $file in /*) ;; *) file=./$file ;; esac
    set -- "$@" "$file" "$file-wal" "$file-shm" "$file-journal"
  done
  round=1
  for file; do while test -e "${file%/*}/.set-aside/$round"; do round=$((round + 1)); done; done
  for file; do
    test -e "$file" || continue
    aside=${file%/*}/.set-aside/$round
    mkdir -p "$aside" && mv "$file" "$aside/" && printf '%s\n' "moved $file to $aside" || return
  done
}
# A failed attempt leaves nothing in place: its log would corrupt a database that a person copies here later.
create() {
  set_aside && printf %s "$sqlite_of_secret" >"$begun" || return
  stellar-core new-db --conf "$config" --console && return
  code=$?
  set_aside && rm -f "$begun"
  return $code
}
count_buckets() {
  files -name 'bucket-*.xdr' | grep -c .
}
# Whether an interrupted `create` may have left all that is here. Genesis has one bucket, and so has a young ledger.
may_be_half_made() {
  test -e "$begun" && test "$(cat "$begun")" = "$sqlite_of_secret" && test "$(count_buckets)" -le 1 &&
    ! ledger_files | grep -qvF -e ./buckets/ "$@"
}
is_whole() {
  test -s "$sqlite" && test "$(count_buckets)" = 1 && stellar-core offline-info --conf "$config" --console
}

with_sqlite() {
  # Database::getMiscDBName
  case $sqlite in
    *.*) misc=${sqlite%.*}-misc.${sqlite##*.} ;;
    *) misc=$sqlite-misc.db ;;
  esac
  name=${sqlite##*/} misc_name=${misc##*/}
  layout="Put the database into $name and $misc_name, each with its -wal file, and the buckets into buckets/"
  if test -e "$made"; then
    check_misc
  elif may_be_half_made -e "/$name" -e "/$misc_name" && ! is_whole; then
    create
  elif test -s "$sqlite"; then
    rm -f "$begun"
    check_move
    check_misc
  elif test -n "$found"; then
    rm -f "$begun"
    hold "its volume has $(names "$found")without $name, and nothing was deleted. $layout, or give it an empty volume"
  else
    create
  fi
}
# Without its log, a database is at an earlier ledger, and stellar-core deletes the buckets of the later ones.
is_left_behind() {
  test -e "${1%-wal}" || return 0
  for copy in "$sqlite" "$misc"; do test ! -e "$copy-wal" && cmp -s "$copy" "${1%-wal}" && return; done
}
check_move() {
  left=$(files -name '*-wal' | while read -r log; do ! is_left_behind "$log" || printf '%s\n' "$log"; done)
  test -z "$left" || hold "its volume has $(names "$left")from a database that was moved. $layout"
  set -- buckets/bucket-*.xdr
  left=$(test -e "$1" || files -name 'bucket-*.xdr')
  test -z "$left" || hold "its volume has its buckets in $(names "$left")and none at the top of buckets/. $layout"
}
# A database of an earlier release lacks the second file, and its upgrade creates that.
check_misc() {
  test "$needs_misc" = true && test -s "$sqlite" && test ! -s "$misc" || return 0
  stellar-core upgrade-db --conf "$config" --console && return
  # A file without tables is left, which would hide the cause next time.
  grep -qs 'CREATE TABLE' "$misc" "$misc-wal" || rm -f "$misc"
  hold "stellar-core cannot open $name, and $misc_name is missing. $layout"
}

sql() {
  PGSERVICEFILE=$service timeout 20 psql service=core --no-psqlrc --no-password -qAtc "$1"
}
# The comment goes with its table, so it also ends when another program fills the database.
recorded_owner() {
  sql "SELECT obj_description(to_regclass('storestate'), 'pg_class')"
}
record_owner() {
  sql "COMMENT ON TABLE storestate IS '$owner'"
}
# Prints the buckets of the last ledger in the database. `new-db` writes them last.
last_ledger() {
  sql "SELECT state FROM storestate WHERE statename = 'historyarchivestate'"
}
matches_volume() {
  hashes=$(last_ledger | grep -oE '[0-9a-f]{64}' | grep '[^0]') || return
  for hash in $hashes; do test -e "buckets/bucket-$hash.xdr" || return; done
}
# Sets `tables` to their number, to `no-psql`, or to `unknown` if the database gives no answer.
count_tables() {
  tables=$(sql 'SELECT count(*) FROM pg_tables WHERE schemaname = ANY (current_schemas(false))') && return
  case $? in 127) tables=no-psql ;; *) tables=unknown ;; esac
}
hold_unread() {
  hold "its PostgreSQL database cannot be read: check validatorConfig.database, and the log of container new-db"
}
is_confirmed() {
  test "${EMPTY_DATABASE:-no}" = "$POD_UID"
}
is_half_made() {
  may_be_half_made || return
  test "$(count_buckets)" = 0 && return
  ledger=$(last_ledger) || is_confirmed ||
    hold "its volume has a bucket, and no ledger can be read from its PostgreSQL database: see the log of container" \
      "new-db. $confirm"
  test -z "$ledger"
}

with_postgresql() {
  confirm="To delete any ledger in it: $annotate=$POD_UID"
  if test -e "$made" || { test -n "$found" && ! is_half_made; }; then
    check_database_of_volume
    return 0
  fi
  is_confirmed || check_tables
  create
  code=$?
  # After a failure, the tables are ours only if no others were there, and no other program has written a ledger since.
  if test $code = 0 || { ! is_confirmed && ledger=$(last_ledger) && test -z "$ledger"; }; then record_owner; fi
  return $code
}
# A volume that has passed once does not wait for an answer: stellar-core reports a database that is down.
check_database_of_volume() {
  count_tables
  case $tables in
    0)
      found=$(ledger_files)
      hold "its volume has $(names "${found:-${made##*/}}")and its PostgreSQL database is empty. Nothing was deleted." \
        "Restore the database, correct validatorConfig.database, or give it an empty volume"
      ;;
    unknown) test -e "$made" || hold_unread ;;
    no-psql) test -e "$made" || stellar-core offline-info --conf "$config" --console || hold_unread ;;
    # stellar-core needs no record, so a failure here does not keep it from starting.
    *) matches_volume && test "$(recorded_owner)" != "$owner" && record_owner ;;
  esac
}
check_tables() {
  count_tables
  case $tables in
    0) return ;;
    unknown) hold_unread ;;
    no-psql) hold "its image has no psql to check that its PostgreSQL database is empty. $confirm" ;;
  esac
  recorded=$(recorded_owner) || hold_unread
  test "$recorded" = "$owner" ||
    hold "its volume is empty, and its PostgreSQL database has $tables tables with no record of this StellarNode." \
      "Give it the volume of that database, or an empty database. $confirm"
}

test ! -e "$sqlite_path" || read -r sqlite_of_secret <"$sqlite_path"
sqlite=${sqlite_of_secret:-$sqlite}
test -e "$made" || found=$(ledger_files) ||
  hold "its volume cannot be searched for a ledger: correct what the log of container new-db names"
if test -n "$sqlite"; then with_sqlite; else with_postgresql; fi || exit
test -e "$made" || { touch "$made" && rm -f "$begun"; }
