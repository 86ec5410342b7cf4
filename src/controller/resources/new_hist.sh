#!/bin/sh
# The functions of the container `new-hist`. new_hist.rs adds a call for each archive.
# shellcheck disable=SC2154 # new_hist.rs sets the variables

# Prints the number of a key in the JSON of its input.
number() {
  grep -oE "\"$1\" *: *[0-9]+" | grep -m 1 -oE '[0-9]+'
}
# stellar-core publishes without a look at the passphrase (PutSnapshotFilesWork). The state of an old release has none.
is_of_another_network() {
  grep -q '"networkPassphrase" *: *"[^"]' "$1" && ! grep -qF -e "$passphrase" -e "$passphrase_of_go" "$1"
}

# An unfinished archive, or one without its state, is initialised again. Its other files stay.
on_volume() {
  mkdir -p "$directory" || exit
  test ! -e "$directory/$state" || cat "$directory/$state" >/dev/null ||
    hold "history/$state on its volume cannot be read: correct what the log of container new-hist names"
  # `new-hist` writes ledger 0, so a person has copied any later one here.
  ! grep -qsE '"currentLedger" *: *[1-9]' "$directory/$state" || rm -f "$begun" || exit
  if test -e "$begun" || test ! -s "$directory/$state"; then
    touch "$begun" && rm -f "$directory/$state" && stellar-core new-hist "$1" --conf "$config" --console || exit
  fi
  rm -f "$begun" || exit
  ! is_of_another_network "$directory/$state" ||
    hold "history/ on its volume is the archive of another network: move it away, or correct spec.network"
}

has() {
  rm -f "$scratch.got"
  get "$1" "$scratch.got" && grep -qsF "$2" "$scratch.got"
}
has_state() {
  has "$state" currentLedger && checkpoint=$(number currentLedger <"$scratch.got")
}
# Sets `checkpoint`, or fails and sets `problem`.
#
# stellar-core takes one failed download for an empty archive, and resets it to ledger 0 (initializeHistoryArchive). An
# exit code does not tell a missing file from a failure. So the state counts as missing only if `get` keeps failing for it
# and for that of ledger 0, while it returns a file that `put` has just written. That file has a new name each time, which
# no cache can hold.
read_or_initialise() {
  has_state && return
  read -r id </proc/sys/kernel/random/uuid || id=$(date +%s)
  file=.well-known/write-test-$id
  problem="mkdir or put fails: check them, and the credentials"
  echo "$file" >"$scratch.sent" && make_directory .well-known && put "$scratch.sent" "$file" || return
  for attempt in 1 2 3; do
    sleep $attempt
    has_state && return
    problem="it has history, and get fails for $state: restore that file"
    test -e "$made.begun" || ! has "$first_state" currentLedger || return
    problem="get does not return what put wrote: both must reach one place"
    has "$file" "$file" || return
  done
  checkpoint=0 problem="stellar-core new-hist fails: see the log of container new-hist"
  touch "$made.begun" && stellar-core new-hist "$name" --conf "$config" --console
}
# For a validator that starts without an order. Nothing that it published is ahead of its volume.
check_own_ledger() {
  own=$(stellar-core offline-info --conf "$config" --console | number num) ||
    hold "stellar-core cannot read its volume: see the log of container new-hist"
  test "$checkpoint" -le "$own" ||
    hold "archive $name goes up to ledger $checkpoint, and its volume only to $own, so another validator wrote it." \
      "Give it a new path in $field"
}
fetch_headers() {
  place=$(printf 'ledger/%02x/%02x/%02x/ledger-%08x.xdr.gz' $(($1 >> 24)) $(($1 >> 16 & 255)) $(($1 >> 8 & 255)) "$1")
  test "$1" -le "$checkpoint" && get "$place" "$excerpt/$1"
}
# What `report-ledger` needs to offer the longest archive for a restore: the last headers, and those that follow the volume's
# ledger, in a checkpoint of 8 or of 64.
leave_excerpt() {
  own=$(number num <"$offline_info") && test "$checkpoint" -gt "${longest:-$own}" || return
  longest=$checkpoint
  rm -rf "$excerpt" && mkdir "$excerpt" && printf '%s %s' "$checkpoint" "$name" >"$excerpt/end" || return
  fetch_headers "$checkpoint" || return
  test "$own" = 1 || fetch_headers $((own + 1 | 7)) || fetch_headers $((own + 1 | 63))
}
# `new-db` leaves the file `offline_info` if the volume is doubted. Any other start reads only an archive that is new to it.
elsewhere() {
  name=$1 made=$2 field=$3
  test -e "$made" && test ! -e "$offline_info" && return
  if read_or_initialise; then
    ! is_of_another_network "$scratch.got" ||
      hold "archive $name has the passphrase of another network, and nothing was published. Give it a new path in $field"
    test "$is_private" = false || test -e "$offline_info" || test "$checkpoint" = 0 || check_own_ledger
    test ! -e "$offline_info" || leave_excerpt
    touch "$made" && rm -f "$made.begun" || exit
  else
    test -e "$made" || hold "archive $name is not initialised: $problem"
    printf '%s\n' "archive $name cannot be read: $problem" >&2
    checkpoint=unknown
  fi
  echo "$checkpoint" >>"$checkpoints" || exit
}

longest=
rm -rf "$checkpoints" "$excerpt"
