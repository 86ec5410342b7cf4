package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"
)

// starting is how long Horizon 27.0.0 was seen to pass `/health` while it still ingested its first state.
const starting = 2 * time.Second

// captiveAddress is stellar-core's default port for commands, which it opens on localhost only.
const captiveAddress = "127.0.0.1:11626"

// Answers of Horizon 27.0.0 and Stellar RPC 27.0.0.
var (
	//go:embed recorded/horizon-health-ok.json
	horizonHealthy string
	//go:embed recorded/horizon-account-still-ingesting.json
	horizonIngesting string
	//go:embed recorded/rpc-getHealth-ok.json
	rpcHealthy string
	//go:embed recorded/rpc-getHealth-before-checkpoint.json
	rpcEmpty string
)

// readiness returns a function that tells whether a program that started at that time is ready.
func readiness(started time.Time) func() bool {
	return func() bool { return time.Since(started) >= starting }
}

// handler answers the probes of both. Neither `/health` nor the HTTP status of `getHealth` shows that it is not ready.
func handler(ready func() bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, horizonHealthy) })
	mux.HandleFunc("GET /offers", func(w http.ResponseWriter, _ *http.Request) {
		if !ready() {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, horizonIngesting)
			return
		}
		fmt.Fprint(w, `{"_embedded":{"records":[]}}`)
	})
	mux.HandleFunc("POST /", func(w http.ResponseWriter, r *http.Request) {
		var call struct{ Method string }
		switch {
		case json.NewDecoder(r.Body).Decode(&call) != nil || call.Method != "getHealth":
			http.Error(w, "the stand-in knows only getHealth", http.StatusBadRequest)
		case ready():
			fmt.Fprint(w, rpcHealthy)
		default:
			fmt.Fprint(w, rpcEmpty)
		}
	})
	return mux
}

const info = `{
   "info" : {
      "ledger" : { "age" : 0, "num" : %d },
      "peers" : { "authenticated_count" : 1 },
      "state" : %q
   }
}
`

// captiveMode returns "catching-up" or "silent" if a test has asked for that. The file is in the working directory, which
// outlives the container.
func captiveMode() string {
	if mode, err := os.ReadFile("captive-mode"); err == nil {
		return strings.TrimSpace(string(mode))
	}
	return os.Getenv("STAND_IN_CAPTIVE_MODE")
}

// captiveCore answers `/info` in stellar-core's layout, with what the container `health` reads: a ledger each second,
// and a peer.
func captiveCore(ready func() bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /info", func(w http.ResponseWriter, r *http.Request) {
		mode := captiveMode()
		if mode == "silent" {
			<-r.Context().Done()
			return
		}

		state := "Catching up"
		if ready() && mode != "catching-up" {
			state = "Synced!"
		}
		fmt.Fprintf(w, info, time.Now().Unix(), state)
	})
	return mux
}
