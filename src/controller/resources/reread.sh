#!/bin/sh
# An order rests on what `new-hist` read before the pod waited. Old validators may have published since.
# shellcheck disable=SC2154 # new_hist.rs sets the variables

number() {
  grep -oE "\"$1\" *: *[0-9]+" "$2" | grep -m 1 -oE '[0-9]+'
}
fetch_end() {
  rm -f "$scratch"
  get "$state" "$scratch" && end=$(number currentLedger "$scratch")
}
# Takes the archive's line in `checkpoints`, and its marker. Without the marker, the next pod reads the archive too.
reread() {
  known=$(sed -n "$1p" "$checkpoints")
  if test -e "$restore_target"; then
    IFS=/ read -r known _ <"$restore_target"
    fetch_end || hold "its archive cannot be read, so the restore waits: see the log of container stellar-core"
  elif test "${known:-unknown}" = unknown || ! fetch_end; then
    # A store that is down keeps no validator from its network.
    end=0 known=0
  elif own=$(number num "$offline_info") && test "$own" -gt "$known"; then
    # A cache may have hidden its own last checkpoint.
    known=$own
  fi
  test "$end" -le "$known" || rm -f "$2"
  test "$end" -le "$known" && test -e "$2" && return
  hold "another validator has published to its archive while it waited: stop that one, and delete this pod"
}
