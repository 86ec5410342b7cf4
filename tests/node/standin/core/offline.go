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
	var target, count uint32
	n, err := offline(conf, s)
	if err == nil && len(rest) != 1 {
		err = errors.New("Expected DESTINATION-LEDGER/LEDGER-COUNT")
	}
	if err == nil {
		_, err = fmt.Sscanf(rest[0], "%d/%d", &target, &count)
	}
	if err != nil {
		exception(err)
		return 1
	}
	ledgers, err := n.replay(context.Background(), n.s.LCL, target)
	if err != nil {
		failure("History", "* Catchup failed: %v", err)
		return 3
	}
	n.adopt(ledgers)
	info("default", "* Catchup finished.")
	return 0
}
