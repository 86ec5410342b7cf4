package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

// ofTheSample are the upgrades of the sample's private network, and sampleParameters what they lead to.
const ofTheSample = "protocolversion=27&basereserve=5000000"

var sampleParameters = parameters{Version: 27, BaseFee: 100, BaseReserve: 5000000, MaxTxSetSize: 100}

// recorded reads a file with answers of stellar-core 27.1.0.
func recorded(t *testing.T, name string, into any) {
	t.Helper()
	text, err := os.ReadFile("../../../../data/stellar-27/" + name)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func setAt(seconds int64, values string) string {
	return "mode=set&upgradetime=" + time.Unix(seconds, 0).UTC().Format(upgradeTimeLayout) + "&" + values
}

// alone returns a node of version 27.1.0 that is its own quorum.
func alone(t *testing.T) *node {
	n := newTestNode(t, 1)
	n.c.version, n.c.quorum = "27.1.0", quorumSet{Threshold: 1, Validators: []string{n.c.id}}
	return n
}

func (n *node) ask(text string) string {
	values, _ := url.ParseQuery(text)
	return n.upgradesAnswer(query(values))
}

// closeAt closes the next ledger with what the node proposes.
func (n *node) closeAt(seconds int64) {
	n.close(n.s.LCL.next(value{Close: 1000 * seconds, Parameters: n.upgraded()}))
	n.announce()
}

func TestRecordedExchangesOfUpgrades(t *testing.T) {
	var exchanges []struct {
		Request, Body string
		Status        int
	}
	recorded(t, "core-upgrades-exchanges.json", &exchanges)
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	n := alone(t)
	go func() { _ = n.serve(listener) }()
	for _, one := range exchanges {
		response, err := http.Get("http://" + listener.Addr().String() + strings.TrimPrefix(one.Request, "GET "))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode != one.Status || string(body) != one.Body {
			t.Errorf("%s: %d %s", one.Request, response.StatusCode, body)
		}
	}
}

func TestInfoIsTheRecordedOneBeforeAndAfterAnUpgrade(t *testing.T) {
	n := alone(t)
	same := func(name string) {
		t.Helper()
		var got, want struct {
			Info struct {
				Ledger   object
				Status   []string
				Protocol int `json:"protocol_version"`
			}
		}
		recorded(t, name, &want)
		if err := json.Unmarshal([]byte(styled(n.info())), &got); err != nil {
			t.Fatal(err)
		}
		for _, key := range []string{"age", "hash", "num"} {
			got.Info.Ledger[key] = want.Info.Ledger[key]
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, and not %+v", name, got, want)
		}
	}
	n.ask("mode=set&upgradetime=2026-12-25T08:13:00Z&" + ofTheSample)
	n.closeAt(1798182779)
	same("core-info-armed.json")
	n.ask(setAt(1798182779, ofTheSample))
	n.closeAt(1798183167)
	same("core-info-protocol27.json")
}

func TestARefusalLeavesWhatIsArmed(t *testing.T) {
	n := alone(t)
	n.ask(setAt(100, "basefee=200"))
	before := n.ask("mode=get")
	for _, row := range []struct {
		version        string
		protocol       uint32
		values, answer string
	}{
		{"27.1.0", 0, "configupgradesetkey=AAAA", `{"exception": "configupgradesetkey cannot be used before protocol v20"}`},
		{"27.1.0", 27, "configupgradesetkey=AAAA", "Error setting configUpgradeSet"},
		{"27.1.0", 0, "basefee=4294967296", `{"exception": "Failed to parse 'basefee' argument"}`},
		{"26.0.1", 0, ofTheSample, `{"exception": "Protocol version error: supported is up to 26, passed is 27"}`},
	} {
		n.c.version, n.s.LCL.Parameters.Version = row.version, row.protocol
		if answer := n.ask(setAt(200, row.values)); answer != row.answer || n.ask("mode=get") != before {
			t.Errorf("%s: %s, %+v", row.values, answer, n.s.Armed)
		}
	}
}

func TestAnUpgradeWaitsForItsTimeAndLeavesTheHashAlone(t *testing.T) {
	n, plain := alone(t), alone(t)
	n.ask(setAt(100, "protocolversion=20&basefee=1&basereserve=2&maxtxsetsize=0"))
	for _, seconds := range []int64{99, 100, 101} {
		if n.s.LCL.Parameters != genesisParameters {
			t.Fatalf("before %d: %+v", seconds, n.s.LCL)
		}
		n.closeAt(seconds)
		plain.closeAt(seconds)
	}
	if got := n.s.LCL; got.Parameters != (parameters{20, 1, 2, 0, 0}) || got.Hash != plain.s.LCL.Hash || len(n.s.Armed.Values) != 0 {
		t.Errorf("%+v, %+v", got, n.s.Armed)
	}
}

func TestWhatCannotBeAppliedStaysArmedUntilItExpires(t *testing.T) {
	for more, lasts := range map[string]int64{"": 15 * 60, "&expirationminutes=1": 60} {
		n := alone(t)
		n.s.LCL.Parameters = sampleParameters
		n.ask(setAt(100, "protocolversion=26&basefee=0&basereserve=0&maxtxsetsize=100"+more))
		before := n.ask("mode=get")
		n.closeAt(100)
		n.closeAt(100 + lasts - 1)
		if n.ask("mode=get") != before {
			t.Errorf("before %d s: %+v", lasts, n.s.Armed)
		}
		n.closeAt(100 + lasts)
		if len(n.s.Armed.Values) != 0 || len(n.status) != 0 || n.s.LCL.Parameters != sampleParameters {
			t.Errorf("after %d s: %+v, %v, %+v", lasts, n.s.Armed, n.status, n.s.LCL)
		}
	}
}

func TestOnlyAQuorumWithTheSameValueCounts(t *testing.T) {
	fee := func(seconds int64, number uint32) armed {
		return armed{Time: seconds, Values: map[string]uint32{"basefee": number}}
	}
	for name, row := range map[string]struct {
		third  armed
		behind uint32
		want   uint32
	}{
		"three of four":       {fee(100, 200), 0, 200},
		"at an earlier time":  {fee(40, 200), 0, 200},
		"two of four":         {armed{}, 0, 100},
		"another value":       {fee(100, 300), 0, 100},
		"before its time":     {fee(101, 200), 0, 100},
		"the third is silent": {fee(100, 200), 1, 100},
	} {
		n := alone(t)
		n.c.quorum = quorumSet{Threshold: 3, Validators: []string{key(1), key(2), key(3), key(4)}}
		n.closeAt(100)
		n.ask(setAt(100, "basefee=200"))
		n.statements[key(2)] = &statement{LCL: n.s.LCL, QSet: n.c.quorum, Armed: fee(100, 200)}
		n.statements[key(3)] = &statement{LCL: ledger{Seq: n.s.LCL.Seq - row.behind}, QSet: n.c.quorum, Armed: row.third}
		if got := n.upgraded().BaseFee; got != row.want {
			t.Errorf("%s: %d", name, got)
		}
	}
}

func TestAnOlderVersionDropsAProtocolThatANewerOneArmed(t *testing.T) {
	n := alone(t)
	n.ask(setAt(100, ofTheSample))
	n.c.version = "26.0.1"
	if n.restoreArmed(); len(n.s.Armed.Values) != 0 {
		t.Errorf("%+v", n.s.Armed)
	}
}

func (m *member) arm(values string) {
	m.t.Helper()
	if answer := m.get("upgrades?" + setAt(time.Now().Unix(), values)); answer != "" || !m.isArmed() {
		m.t.Fatalf("%s is not armed: %s", m.address, answer)
	}
}

func (m *member) isArmed() bool {
	return strings.Contains(strings.Join(m.info().Info.Status, ""), "Armed with network upgrades: ")
}

func (m *member) has(want parameters) {
	m.t.Helper()
	eventually(m.t, 3*patience, m.address+" has the parameters", func() bool { return m.info().Info.Ledger.parameters == want })
}

func TestThreeOfFourUpgradeAllAndRestartsLoseNothing(t *testing.T) {
	n := newNetwork(t, 5, 4)
	n.version = "27.1.0"
	for _, m := range n.nodes {
		m.archive(n.empty(), false)
		m.keys("MAX_SLOTS_TO_REMEMBER=120\nPARALLEL_LEDGER_APPLY=false")
	}
	n.up()
	for _, m := range n.nodes {
		m.grows(1)
	}
	first, fourth := n.nodes[0], n.nodes[3]
	first.arm(ofTheSample)
	n.nodes[1].arm(ofTheSample)
	fourth.arm("protocolversion=26")
	first.kill()
	first.start()
	eventually(t, patience, "it is still armed", first.isArmed)
	first.grows(5)
	first.has(genesisParameters)
	n.nodes[2].arm(ofTheSample)
	for i, m := range n.nodes {
		m.has(sampleParameters)
		if m.isArmed() != (m == fourth) {
			t.Errorf("node %d: %v", i, m.info().Info.Status)
		}
	}
	for _, m := range n.nodes {
		m.kill()
	}
	first.start()
	first.has(sampleParameters)
	// On an empty volume it gets the ledgers from its peers.
	fourth.create()
	for _, m := range n.nodes[1:] {
		m.start()
	}
	fourth.has(sampleParameters)
	n.agree()
}

func TestAnUpgradeComesWithTheLedgersOfAnArchive(t *testing.T) {
	n := newNetwork(t, 2, 1)
	n.version = "27.1.0"
	writer, reader := n.nodes[0], n.nodes[1]
	shared := filepath.Join(n.root, "shared")
	for _, m := range n.nodes {
		m.keys("UNSAFE_QUORUM=true\nFAILURE_SAFETY=0")
		m.archive(shared, m == writer)
	}
	writer.create()
	if ok, output := writer.call("new-hist", "shared"); !ok {
		t.Fatal(output)
	}
	writer.start()
	writer.grows(1)
	writer.arm(ofTheSample)
	writer.has(sampleParameters)
	checkpoint := writer.ledger() | (testCheckpoint - 1)
	eventually(t, 3*patience, "the checkpoint is published", func() bool {
		var state archiveState
		text, _ := os.ReadFile(filepath.Join(shared, wellKnownDirectory, historyFile))
		return json.Unmarshal(text, &state) == nil && state.CurrentLedger >= checkpoint
	})
	// Only the state of the checkpoint, and each ledger since genesis.
	for _, count := range []string{"0", "max"} {
		reader.create()
		if ok, output := reader.call("catchup", fmt.Sprintf("%d/%s", checkpoint, count)); !ok {
			t.Fatal(output)
		}
		if _, output := reader.call("offline-info"); !strings.Contains(output, `"version" : 27`) || !strings.Contains(output, `"baseReserve" : 5000000,`) {
			t.Errorf("%s: %s", count, output)
		}
	}
}
