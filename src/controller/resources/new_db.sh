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
create() {
  touch "$begun" && stellar-core new-db --conf "$config" --console
}
# Genesis has one bucket. With more, or with another database, a person has copied a ledger here since.
is_half_made() {
  test -e "$begun" && test "$(files -name 'bucket-*.xdr' | grep -c .)" -le 1 &&
    ! ledger_files | grep -qvF -e ./buckets/ "$@"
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
  elif is_half_made -e "/$name" -e "/$misc_name"; then
    # `new-db` fails forever on a broken file (seen with stellar-core 26.1.0).
    rm -f "$sqlite" "$sqlite"-* "$misc" "$misc"-* && create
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
is_ours() {
  test "$(sql "SELECT obj_description(to_regclass('storestate'), 'pg_class')")" = "$owner"
}
record_owner() {
  sql "COMMENT ON TABLE storestate IS '$owner'"
}
# Whether the volume has each bucket of the last ledger in the database.
matches_volume() {
  hashes=$(sql "SELECT state FROM storestate WHERE statename = 'historyarchivestate'" |
    grep -oE '[0-9a-f]{64}' | grep '[^0]') || return
  for hash in $hashes; do test -e "buckets/bucket-$hash.xdr" || return; done
}
count_tables() {
  sql 'SELECT count(*) FROM pg_tables WHERE schemaname = ANY (current_schemas(false))'
}

with_postgresql() {
  if test -e "$made" || { test -n "$found" && ! is_half_made; }; then
    test -e "$made" || test "$(count_tables)" != 0 ||
      hold "its volume has $(names "$found")and its PostgreSQL database is empty. Nothing was deleted." \
        "Restore the database, correct validatorConfig.database, or give it an empty volume"
    # stellar-core needs no record, so a failure here does not keep it from starting.
    matches_volume && ! is_ours && record_owner
    return 0
  fi
  test "${EMPTY_DATABASE:-no}" = "$POD_UID" || check_tables
  create
  code=$?
  record_owner
  return $code
}
check_tables() {
  confirm="To delete any ledger in it: $annotate=$POD_UID"
  command -v psql >/dev/null || hold "its image has no psql to check that its PostgreSQL database is empty. $confirm"
  tables=$(count_tables) ||
    hold "its PostgreSQL database cannot be read: check validatorConfig.database, and the log of container new-db"
  test "$tables" = 0 || is_ours ||
    hold "its volume is empty, and its PostgreSQL database has $tables tables with no record of this StellarNode." \
      "Give it the volume of that database, or an empty database. $confirm"
}

test ! -e "$sqlite_path" || read -r sqlite <"$sqlite_path"
test -e "$made" || found=$(ledger_files) ||
  hold "its volume cannot be searched for a ledger: correct what the log of container new-db names"
if test -n "$sqlite"; then with_sqlite; else with_postgresql; fi || exit
test -e "$made" || { touch "$made" && rm -f "$begun"; }
