package main

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"
)

// The rules here are those of stellar-core 27.1.0: `Upgrades.cpp` and `CommandHandler::upgrades`.
const (
	sorobanProtocol = 20
	// expirationMinutes is how long after its time an upgrade stays armed (DEFAULT_UPGRADE_EXPIRATION_MINUTES).
	expirationMinutes = 15
	upgradeTimeLayout = "2006-01-02T15:04:05Z"
)

// parameters are the values of a ledger that upgrades change.
type parameters struct {
	Version      uint32 `json:"version"`
	BaseFee      uint32 `json:"baseFee"`
	BaseReserve  uint32 `json:"baseReserve"`
	MaxTxSetSize uint32 `json:"maxTxSetSize"`
	// Settings is 1 once the Soroban limits are raised.
	Settings uint32 `json:"settings,omitempty"`
}

var genesisParameters = parameters{Version: 0, BaseFee: 100, BaseReserve: 100000000, MaxTxSetSize: 100}

// byName returns the parameters by their names in `mode=set`.
func (p *parameters) byName() map[string]*uint32 {
	return map[string]*uint32{
		"protocolversion": &p.Version, "basefee": &p.BaseFee, "basereserve": &p.BaseReserve, "maxtxsetsize": &p.MaxTxSetSize,
		settingsKey: &p.Settings,
	}
}

// upgradeNames are the numbers that `mode=set` reads, in the order of the status line; `mode=get` has other names.
var upgradeNames = []struct {
	set, get string
	inStatus bool
}{
	{"protocolversion", "version", true},
	{"basefee", "fee", true},
	{"basereserve", "reserve", true},
	{"maxtxsetsize", "maxtxsize", true},
	{"maxsorobantxsetsize", "maxsorobantxsetsize", true},
	{"flags", "flags", true},
	{"nominationtimeoutlimit", "nominationtimeoutlimit", false},
	{"expirationminutes", "expirationminutes", false},
}

// armed is what a node votes for from a time on, in seconds since 1970.
type armed struct {
	Time int64 `json:"time,omitempty"`
	// Values are by their names in `mode=set`. Statements share the map, so it is replaced and never changed.
	Values map[string]uint32 `json:"values,omitempty"`
	// Key names the proposed settings while Values has settingsKey.
	Key string `json:"key,omitempty"`
}

// protocol is the highest protocol that this version supports.
func (c *config) protocol() uint32 {
	major, _, _ := strings.Cut(c.version, ".")
	number, _ := strconv.ParseUint(major, 10, 32)
	return uint32(number)
}

// upgradesAnswer answers `/upgrades`. Success is an empty body.
func (n *node) upgradesAnswer(q query) string {
	var wanted armed
	switch mode, _ := q.get("mode"); mode {
	case "":
		return "mode required"
	case "get":
		return styled(n.s.Armed.shown())
	case "set":
		var refusal string
		if wanted, refusal = n.readArmed(q); refusal != "" {
			return refusal
		}
	case "clear":
	default:
		return "Unknown mode: " + mode
	}
	n.arm(wanted)
	n.save()
	n.announce()
	return ""
}

// readArmed returns what `mode=set` asks for, or the answer that refuses it.
func (n *node) readArmed(q query) (wanted armed, refusal string) {
	thrown := func(format string, args ...any) (armed, string) {
		return armed{}, `{"exception": "` + fmt.Sprintf(format, args...) + `"}`
	}
	// stellar-core drops a parameter without a value.
	given := func(name string) string { text, _ := q.get(name); return text }
	at, err := time.Parse(upgradeTimeLayout, given("upgradetime"))
	if err != nil {
		return armed{}, fmt.Sprintf("could not parse upgradetime: '%s'", given("upgradetime"))
	}
	wanted = armed{Time: at.Unix(), Values: map[string]uint32{}}
	for _, name := range upgradeNames {
		if given(name.set) == "" {
			continue
		}
		number, err := strconv.ParseUint(given(name.set), 10, 32)
		if err != nil {
			return thrown("Failed to parse '%s' argument", name.set)
		}
		wanted.Values[name.set] = uint32(number)
	}
	for _, name := range []string{"configupgradesetkey", "maxsorobantxsetsize"} {
		if given(name) != "" && n.s.LCL.Parameters.Version < sorobanProtocol {
			return thrown("%s cannot be used before protocol v%d", name, sorobanProtocol)
		}
	}
	if wanted.Key = given(settingsKey); isProposal(wanted.Key) {
		wanted.Values[settingsKey] = 1
	} else if wanted.Key != "" {
		return armed{}, "Error setting configUpgradeSet"
	}
	if protocol := wanted.Values["protocolversion"]; protocol > n.c.protocol() {
		return thrown("Protocol version error: supported is up to %d, passed is %d", n.c.protocol(), protocol)
	}
	return wanted, ""
}

// shown is the answer of `mode=get`.
func (a armed) shown() object {
	answer := object{"time": a.Time, "upgradeversion": 1, "configupgradesetkey": object{"nullopt": true}}
	for _, name := range upgradeNames {
		answer[name.get] = object{"nullopt": true}
		if number, has := a.Values[name.set]; has {
			answer[name.get] = object{"nullopt": false, "data": number}
		}
	}
	if _, has := a.Values[settingsKey]; has {
		answer[settingsKey] = object{"nullopt": false, "data": a.Key}
	}
	return answer
}

// arm replaces all that is armed, and its line in `/info`. The caller saves.
func (n *node) arm(a armed) {
	n.s.Armed = a
	var values string
	for _, name := range upgradeNames {
		if number, has := a.Values[name.set]; has && name.inStatus {
			values += fmt.Sprintf(", %s=%d", name.set, number)
		}
	}
	if values == "" {
		delete(n.status, "upgrades")
		info("Herder", "Network upgrades cleared")
		return
	}
	n.status["upgrades"] = "Armed with network upgrades: upgradetime=" + time.Unix(a.Time, 0).UTC().Format(upgradeTimeLayout) + values
	info("Herder", "%s", n.status["upgrades"])
}

// restoreArmed arms what the database has, unless a newer version armed a protocol that this one lacks.
func (n *node) restoreArmed() {
	if n.s.Armed.Values["protocolversion"] > n.c.protocol() {
		n.arm(armed{})
	} else if len(n.s.Armed.Values) > 0 {
		n.arm(n.s.Armed)
	}
}

// upgraded returns the parameters that this node proposes for the next ledger: each valid one that a quorum has armed.
// An upgrade's time is compared with the close time of the last ledger, and not with the clock.
func (n *node) upgraded() parameters {
	last := n.s.LCL
	next := last.Parameters
	for name, field := range next.byName() {
		wanted, has := n.s.Armed.Values[name]
		isValid := wanted != 0 || name == "maxtxsetsize"
		if name == "protocolversion" {
			isValid = wanted > *field
		}
		if has && isValid && n.quorum(func(one *statement) bool {
			number, has := one.Armed.Values[name]
			// The last statement of a dead node stays known, and must not count.
			return has && number == wanted && one.Armed.Time <= last.Close/1000 && one.LCL.Seq >= last.Seq
		}) {
			*field = wanted
		}
	}
	return next
}

// disarm forgets what the next ledger applies, and everything once it has expired. As in stellar-core, a value that the
// ledger had before, or that came with a checkpoint of an archive, stays armed until then.
func (n *node) disarm(next ledger) {
	a := n.s.Armed
	minutes, has := a.Values["expirationminutes"]
	if !has {
		minutes = expirationMinutes
	}
	expired := a.Time+60*int64(minutes) <= next.Close/1000
	before, after := n.s.LCL.Parameters.byName(), next.Parameters.byName()
	left := maps.Clone(a.Values)
	maps.DeleteFunc(left, func(name string, number uint32) bool {
		return expired || after[name] != nil && *after[name] == number && *before[name] != number
	})
	if len(left) < len(a.Values) {
		n.arm(armed{Time: a.Time, Values: left, Key: a.Key})
	}
}
