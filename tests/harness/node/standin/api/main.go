// A stand-in for Horizon and Stellar RPC. Like them, it takes its addresses from the environment and needs certain
// things in its pod: a volume that it can write, a database's URL, a config for its captive core. It answers their
// probes.
//
// Called as `curl`, it is as much of curl as those probes need.
package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

func main() {
	if filepath.Base(os.Args[0]) == "curl" {
		os.Exit(curl(os.Args[1:], os.Stdout))
	}
	// Stellar RPC prints its version without any setting, which the preflight of a new image relies on.
	if len(os.Args) > 1 && os.Args[1] == "version" {
		fmt.Println("stand-in for Horizon and Stellar RPC")
		return
	}
	if err := serve(); err != nil {
		fmt.Println("FATAL", err)
		os.Exit(1)
	}
}

// addresses returns the listen addresses from the environment: two for Stellar RPC, two ports for Horizon.
// The admin address is empty unless the environment opens it.
func addresses(env func(string) string) (listen, admin string, err error) {
	listen, admin = env("ENDPOINT"), env("ADMIN_ENDPOINT")
	if listen == "" && env("PORT") != "" {
		listen, admin = ":"+env("PORT"), ""
		if port := env("ADMIN_PORT"); port != "" && port != "0" {
			admin = ":" + port
		}
	}
	if listen == "" {
		return "", "", errors.New("neither ENDPOINT nor PORT says where to listen")
	}
	return listen, admin, nil
}

// needs returns what is missing in the pod.
func needs(env func(string) string) error {
	if env("DATABASE_URL") == "" && env("DB_PATH") == "" {
		return errors.New("neither DATABASE_URL nor DB_PATH names a database")
	}
	if env("NETWORK_PASSPHRASE") == "" {
		return errors.New("NETWORK_PASSPHRASE is not set")
	}
	if err := os.WriteFile("written", []byte("x"), 0o644); err != nil {
		return fmt.Errorf("the working directory: %w", err)
	}
	if path := env("CAPTIVE_CORE_CONFIG_PATH"); path != "" {
		text, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("the captive core's config: %w", err)
		}
		fmt.Printf("captive core's config has %d bytes\n", len(text))
	}
	return nil
}

func serve() error {
	listen, admin, err := addresses(os.Getenv)
	if err != nil {
		return err
	}
	if err := needs(os.Getenv); err != nil {
		return err
	}
	directory, _ := os.Getwd()
	fmt.Printf("uid %d in %s, listens on %s, admin address %q\n", os.Getuid(), directory, listen, admin)
	ready := readiness(time.Now())
	failed := make(chan error, 3)
	if os.Getenv("CAPTIVE_CORE_CONFIG_PATH") != "" {
		go func() { failed <- http.ListenAndServe(captiveAddress, captiveCore(ready)) }()
	}
	if admin != "" {
		go func() { failed <- http.ListenAndServe(admin, handler(ready)) }()
	}
	go func() { failed <- http.ListenAndServe(listen, handler(ready)) }()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	select {
	case err := <-failed:
		return err
	case <-signals:
		return nil
	}
}
