#!/bin/sh
# Runs at the top of the volume, while no stellar-core does. It overwrites nothing, and goes on where it was interrupted.
set -eu

# Calls a function with each old path and its new name. An absolute path is on another volume, which is only read.
# shellcheck disable=SC2154
each() {
  ${paths}
}
is_free() {
  # A mount leaves an empty directory.
  test ! -e "$2" || rmdir "$2" 2>/dev/null || { echo "$2 exists: move it away, and run this again" >&2; exit 1; }
}
# Lists the old paths at, below or above the new name $wanted.
vacates() {
  case $1 in . | "$wanted" | "$wanted"/*) echo "$1" ;; esac
}
check() {
  case $1:$2 in /*:buckets | /*:stellar.db) ls -d "$1" >/dev/null ;; esac
  wanted=$2
  test -n "$(each vacates)" || is_free "$@"
}
take() {
  case $1 in /*) cp -Rf "$1" "$2" ;; *) mv -- "$1" "$2" ;; esac
}
# The files go by way of a directory, because history/local cannot become history in one step.
collect() {
  if test -d "$1" && { test "$1" = . || test "${1#/}" != "$1"; }; then
    mkdir -p "renaming/$2"
    for entry in "$1"/* "$1"/.[!.]*; do
      case $entry in ./renaming | */lost+found) ;; *) test ! -e "$entry" || take "$entry" "renaming/$2/" ;; esac
    done
  else
    test ! -e "$1" || take "$1" "renaming/$2"
    case $1 in [!/]*/*) rmdir -p -- "${1%/*}" 2>/dev/null || true ;; esac
  fi
}
place() {
  test ! -e "collected/$2" || { is_free "$@"; mv "collected/$2" "$2"; }
}

if test ! -e .renamed; then
  if test ! -e collected; then
    each check
    mkdir -p renaming
    each collect
    sync
    mv renaming collected
  fi
  each place
  mv collected .renamed
fi
sync
ls -l
