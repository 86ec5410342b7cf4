package main

import (
	"fmt"
	"testing"
)

// In a recovery, the source keeps its quorum set, and each follower trusts only the source. They can close a ledger
// only in a round with a common leader, wherever the source's key sorts among the others.
func TestFollowersAndTheirSourceHaveTheSameLeaders(t *testing.T) {
	for size := 2; size <= 12; size++ {
		var ids []string
		for i := range size {
			ids = append(ids, fmt.Sprintf("G%02d", i))
		}

		for _, sourceID := range ids {
			statements := map[string]*statement{}
			for _, id := range ids {
				statements[id] = &statement{QSet: quorumSet{Threshold: 1, Validators: []string{sourceID}}}
			}
			statements[sourceID].QSet = quorumSet{Threshold: size*2/3 + 1, Validators: ids}
			leaderOf := func(id string, round int) string {
				n := node{c: &config{id: id, quorum: statements[id].QSet}, statements: statements}
				return n.leader(65, round)
			}

			for round := 1; round <= size+2; round++ {
				for _, id := range ids {
					if got, want := leaderOf(id, round), leaderOf(sourceID, round); got != want {
						t.Fatalf("%d nodes, round %d: %s has the leader %s, but its source %s has %s", size, round, id, got, sourceID, want)
					}
				}
			}
		}
	}
}
