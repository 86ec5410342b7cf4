package main

import (
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// value is what nodes agree on for a ledger: its close time in milliseconds, and its parameters. Each ledger has all
// parameters, so they reach a node wherever it gets that ledger from.
type value struct {
	Close      int64      `json:"close"`
	Parameters parameters `json:"parameters"`
}

// ledger is a closed ledger. Its hash covers its number, its close time and the previous hash.
type ledger struct {
	Seq uint32 `json:"seq"`
	value
	Hash     string `json:"hash"`
	Previous string `json:"previous"`
}

// genesis is the ledger that `new-db` creates.
func genesis(passphrase string) ledger {
	sum := sha256.Sum256([]byte("genesis of " + passphrase))
	return ledger{Seq: 1, Parameters: genesisParameters, Hash: hex.EncodeToString(sum[:])}
}

// next returns the ledger after this one that closes with a given value.
func (l ledger) next(v value) ledger {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %d", l.Hash, l.Seq+1, v.Close))
	return ledger{Seq: l.Seq + 1, value: v, Hash: hex.EncodeToString(sum[:]), Previous: l.Hash}
}

// followedBy tells whether the other ledger is the next one.
func (l ledger) followedBy(other ledger) bool { return l.next(other.value) == other }

// wellKnown is the file with which an archive tells how far it goes.
const wellKnownDirectory, historyFile = ".well-known", "stellar-history.json"

// remoteFile returns the directory and the name of a checkpoint's file: `ledger/00/00/00`, `ledger-0000003f.xdr.gz`.
func remoteFile(category string, checkpoint uint32) (directory, name string) {
	hexed := fmt.Sprintf("%08x", checkpoint)
	suffix := "xdr.gz"
	if category == "history" {
		suffix = "json"
	}
	return fmt.Sprintf("%s/%s/%s/%s", category, hexed[0:2], hexed[2:4], hexed[4:6]), fmt.Sprintf("%s-%s.%s", category, hexed, suffix)
}

// archiveState is the content of a history file.
type archiveState struct {
	Version        int           `json:"version"`
	Server         string        `json:"server"`
	CurrentLedger  uint32        `json:"currentLedger"`
	Passphrase     string        `json:"networkPassphrase"`
	CurrentBuckets []bucketLevel `json:"currentBuckets"`
}

type bucketLevel struct {
	Curr string         `json:"curr"`
	Next map[string]int `json:"next"`
	Snap string         `json:"snap"`
}

func newArchiveState(version, passphrase string, current uint32) archiveState {
	state := archiveState{Version: 1, Server: "stellar-core " + version, CurrentLedger: current, Passphrase: passphrase}
	empty := fmt.Sprintf("%064d", 0)
	for range 11 {
		state.CurrentBuckets = append(state.CurrentBuckets, bucketLevel{empty, map[string]int{"state": 0}, empty})
	}
	return state
}

func (state archiveState) save(path string) error {
	text, err := json.MarshalIndent(state, "", "    ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

// state fetches a history file of an archive: that of a checkpoint, or the newest if checkpoint is 0.
func (a archive) state(ctx context.Context, scratch string, checkpoint uint32) (archiveState, error) {
	var state archiveState
	directory, name := wellKnownDirectory, historyFile
	if checkpoint > 0 {
		directory, name = remoteFile("history", checkpoint)
	}
	remote := directory + "/" + name
	info("History", "Downloading history archive state: %s", remote)
	local, err := os.MkdirTemp(scratch, "history-")
	if err != nil {
		return state, err
	}
	defer os.RemoveAll(local)
	file := filepath.Join(local, historyFile)
	if err := a.getFile(ctx, remote, file); err != nil {
		if checkpoint == 0 {
			failure("History", "Could not download %s file: corrupt archive %s", remote, a.name)
		} else {
			failure("History", "Missing HAS for ledger %d: maybe stale archive %s", checkpoint, a.name)
		}
		return state, err
	}
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &state)
	}
	if err == nil && state.Version != 1 && state.Version != 2 {
		err = errors.New("unexpected history archive state version")
	}
	if err != nil {
		failure("History", "Error loading history state: %v", err)
	}
	return state, err
}

// entryStart is how stellar-core begins the record of a ledger. The stand-in goes on in JSON.
type entryStart struct {
	Mark     uint32
	Hash     [32]byte
	Version  uint32
	Previous [32]byte
	TxSet    [32]byte
	Closed   int64
}

// emptyMark is the mark of a record with nothing after its start: the bit of a last fragment, and the length.
const emptyMark = 1<<31 + 108

// writeLedgers writes a checkpoint's ledgers, compressed.
func writeLedgers(path string, ledgers []ledger) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	packed := gzip.NewWriter(file)
	for _, one := range ledgers {
		text, err := json.Marshal(one)
		start := entryStart{Mark: emptyMark + uint32(len(text)), Closed: one.Close / 1000}
		_, ofHash := hex.Decode(start.Hash[:], []byte(one.Hash))
		_, ofPrevious := hex.Decode(start.Previous[:], []byte(one.Previous))
		if err := errors.Join(err, ofHash, ofPrevious, binary.Write(packed, binary.BigEndian, start)); err != nil {
			return err
		}
		if _, err := packed.Write(text); err != nil {
			return err
		}
	}
	return packed.Close()
}

// ledgers fetches the ledgers of a checkpoint.
func (a archive) ledgers(ctx context.Context, scratch string, checkpoint uint32) ([]ledger, error) {
	directory, name := remoteFile("ledger", checkpoint)
	local, err := os.MkdirTemp(scratch, "ledger-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(local)
	path := filepath.Join(local, name)
	if err := a.getFile(ctx, directory+"/"+name, path); err != nil {
		return nil, err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	packed, err := gzip.NewReader(file)
	if err != nil {
		return nil, err
	}
	var ledgers []ledger
	for {
		var start entryStart
		var one ledger
		if err := binary.Read(packed, binary.BigEndian, &start); err == io.EOF {
			return ledgers, nil
		} else if err != nil {
			return nil, err
		}
		text, err := io.ReadAll(io.LimitReader(packed, int64(start.Mark-emptyMark)))
		if err := errors.Join(err, json.Unmarshal(text, &one)); err != nil {
			return nil, err
		}
		ledgers = append(ledgers, one)
	}
}

// initialize is `new-hist` for one archive.
func (c *config) initialize(name, scratch string) bool {
	for _, one := range c.archives {
		if one.name != name {
			continue
		}
		ctx := context.Background()
		info("History", "Probing history archive '%s' for existing state", name)
		if _, err := one.state(ctx, scratch, 0); err == nil {
			failure("History", "History archive '%s' already initialized!", name)
			return false
		}
		info("History", "History archive '%s' appears uninitialized", name)
		info("History", "Initializing history archive '%s'", name)
		local := filepath.Join(scratch, historyFile)
		defer os.Remove(local)
		err := newArchiveState(c.version, c.passphrase, 0).save(local)
		directory, file := remoteFile("history", 0)
		if err == nil {
			err = one.putFile(ctx, local, directory, file)
		}
		if err == nil {
			err = one.putFile(ctx, local, wellKnownDirectory, historyFile)
		}
		if err != nil {
			fatal("History", "Failed to initialize history archive '%s'", name)
			return false
		}
		info("History", "Initialized history archive '%s'", name)
		return true
	}
	fatal("History", "Can't initialize unknown history archive '%s'", name)
	return false
}
