package main

import (
	"context"
	"errors"
	"fmt"
)

// offline returns a node that does not run, on the database of a config.
func offline(conf string, s settings) (*node, error) {
	c, err := setUp(conf, s)
	if err != nil {
		return nil, err
	}
	stored, err := openStore(c)
	if err != nil {
		return nil, err
	}
	return newNode(c, stored, s), nil
}

// offlineInfo prints what `/info` would answer.
func offlineInfo(conf string, s settings) int {
	n, err := offline(conf, s)
	if err != nil {
		exception(err)
		return 1
	}
	fmt.Println(styled(n.info()))
	return 0
}

// catchUpOffline brings the database to a checkpoint of an archive.
func catchUpOffline(conf string, s settings, rest []string) int {
	var target uint32
	var count string
	n, err := offline(conf, s)
	if err == nil && len(rest) != 1 {
		err = errors.New("Expected DESTINATION-LEDGER/LEDGER-COUNT")
	}
	if err == nil {
		_, err = fmt.Sscanf(rest[0], "%d/%s", &target, &count)
	}
	if err != nil {
		exception(err)
		return 1
	}
	n.c.complete = count == "max"
	ledgers, err := n.replay(context.Background(), n.s.LCL, target)
	if err != nil {
		failure("History", "* Catchup failed: %v", err)
		return 3
	}
	n.s.Torn = n.s.LCL.Seq == 1 && len(ledgers) == 1 && target < n.frequency
	n.adopt(ledgers)
	info("default", "* Catchup finished.")
	return 0
}
