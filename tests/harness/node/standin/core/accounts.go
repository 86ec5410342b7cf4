package main

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The values of TransactionResultCode that `/tx` gives.
const (
	txFailed    = -1
	txBadSeq    = -5
	txBadAuth   = -6
	txNoAccount = -8
)

type account struct {
	sequence int64
	// usedIn is the ledger that was the last when its latest transaction arrived.
	usedIn uint32
	locked bool
}

// accounts are what `/tx` knows. They are in no ledger: no other node hears of them, and a restart forgets them.
type accounts struct {
	networkID [32]byte
	byKey     map[string]*account
	// losesNext is whether the next valid transaction is accepted and then lost, as a restart loses stellar-core's queue.
	losesNext bool
}

type transaction struct {
	source   string
	sequence int64
	signed   bool
	creates  []string
	locks    bool
}

func newAccounts(c *config) *accounts {
	root := &account{}
	if c.flag("ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING", false) {
		// The open root of a throwaway network has been used before, so a client must find its number.
		root.sequence = 1
	}
	return &accounts{networkID: c.networkID, byKey: map[string]*account{publicKey(ed25519.NewKeyFromSeed(c.networkID[:])): root}}
}

// submit answers `/tx`. It checks a transaction in stellar-core's order, and applies it at once.
func (a *accounts) submit(blob string, ledger uint32) string {
	tx, ok := a.parse(blob)
	source := a.byKey[tx.source]
	switch {
	case !ok:
		return `{"exception": "xdr_generic_get: bad message"}`
	case source == nil:
		return refusal(txNoAccount)
	case source.usedIn == ledger:
		return `{"status":"TRY_AGAIN_LATER"}` + "\n"
	case tx.sequence != source.sequence+1:
		return refusal(txBadSeq)
	case !tx.signed || source.locked:
		return refusal(txBadAuth)
	case slices.Contains(tx.creates, tx.source):
		return refusal(txFailed)
	case a.losesNext:
		a.losesNext = false
		return `{"status":"PENDING"}` + "\n"
	}
	source.sequence, source.usedIn, source.locked = tx.sequence, ledger, tx.locks
	for _, key := range tx.creates {
		a.byKey[key] = &account{sequence: int64(ledger+1) << 32}
	}
	return `{"status":"PENDING"}` + "\n"
}

func refusal(code int32) string {
	result := make([]byte, 16)
	binary.BigEndian.PutUint64(result, 100)
	binary.BigEndian.PutUint32(result[8:], uint32(code))
	return fmt.Sprintf(`{"error":%q,"status":"ERROR"}`+"\n", base64.StdEncoding.EncodeToString(result))
}

// parse reads a transaction of `get-settings-upgrade-txs`, or a V0 envelope without time bounds and memo whose operations
// create accounts or set only the master weight.
func (a *accounts) parse(blob string) (transaction, bool) {
	if source, number, found := strings.Cut(blob, ":"); found {
		sequence, err := strconv.ParseInt(number, 10, 64)
		return transaction{source: source, sequence: sequence, signed: true}, err == nil
	}

	// The sizes in bytes. An ending is the extension and the number of signatures.
	const header, createAccount, setOptions, ending, signature = 60, 52, 48, 8, 72
	word := binary.BigEndian.Uint32
	raw, err := base64.StdEncoding.DecodeString(blob)
	if err != nil || len(raw) < header || word(raw) != 0 {
		return transaction{}, false
	}
	key, rest := raw[4:36], raw[header:]
	tx := transaction{source: encodeKey(accountByte, key), sequence: int64(binary.BigEndian.Uint64(raw[40:]))}
	for range word(raw[56:]) {
		switch {
		case len(rest) >= createAccount && word(rest[4:]) == 0:
			tx.creates, rest = append(tx.creates, encodeKey(accountByte, rest[12:44])), rest[createAccount:]
		case len(rest) >= setOptions && word(rest[4:]) == 5 && word(rest[20:]) == 1:
			tx.locks, rest = word(rest[24:]) == 0, rest[setOptions:]
		default:
			return transaction{}, false
		}
	}
	if len(rest) == ending+signature {
		// The signed form has the envelope's type 2, and the type of the source's key in place of the type 0.
		hash := sha256.Sum256(slices.Concat(a.networkID[:], []byte{0, 0, 0, 2}, raw[:len(raw)-signature-4]))
		tx.signed = ed25519.Verify(key, hash[:], rest[ending+8:])
	}
	return tx, len(rest) == ending || len(rest) == ending+signature
}
