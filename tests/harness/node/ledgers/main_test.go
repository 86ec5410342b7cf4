package main

import (
	"os"
	"strconv"
	"testing"
)

func TestParentOf(t *testing.T) {
	if got, want := parentOf(strconv.Itoa(os.Getpid())), strconv.Itoa(os.Getppid()); got != want {
		t.Errorf("the parent is %q, not %q", got, want)
	}
	if got := parentOf("no-process"); got != "" {
		t.Errorf("a missing process has the parent %q", got)
	}
}
