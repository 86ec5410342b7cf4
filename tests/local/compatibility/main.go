// compare OLD NEW whole|paths LOST prints what the version in OLD has and the one in NEW lacks. See README.md.
package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
)

// facts maps a name, such as "flag run --restart", to what must stay the same about it. The first word is its kind.
type facts map[string]string

// Every release has each of these kinds. If one is empty, its extraction is broken.
var kinds = []string{"subcommand", "flag", "variable", "route", "field", "reason", "metric", "rust"}

func main() {
	if len(os.Args) != 5 || !slices.Contains([]string{"whole", "paths"}, os.Args[3]) {
		fmt.Fprintln(os.Stderr, "usage: compare OLD NEW whole|paths LOST")
		os.Exit(2)
	}
	problems, err := run(os.Args[1], os.Args[2], os.Args[3] == "whole", os.Args[4])
	if err != nil {
		problems = append(problems, err.Error())
	}
	for _, problem := range problems {
		fmt.Println(problem)
	}
	if len(problems) > 0 {
		os.Exit(1)
	}
}

func run(oldDir, newDir string, whole bool, lostFile string) ([]string, error) {
	old, oldAPI, err := read(oldDir, whole, nil)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", oldDir, err)
	}
	released := map[string]bool{}
	for _, name := range oldAPI.names {
		released[name] = true
	}
	today, _, err := read(newDir, whole, released)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", newDir, err)
	}
	text, err := os.ReadFile(lostFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var lost, counts []string
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lost = append(lost, line)
		}
	}
	for _, kind := range kinds {
		counts = append(counts, fmt.Sprintf("%s %d", kind, old.count(kind)))
	}
	fmt.Printf("compared: %s; known to be lost: %d\n", strings.Join(counts, ", "), len(lost))
	return compare(old, today, lost), oldAPI.imports(today, newDir)
}

// read returns the facts of one version, and its crate.
func read(dir string, whole bool, released map[string]bool) (facts, *crate, error) {
	api, err := readCrate(dir+"/stellar_k8s.json", released)
	if err != nil {
		return nil, nil, err
	}
	all := facts{}
	api.describe(all, whole)
	// The enums come second, because they also tell how a reason is spelled.
	if err := documentedReasons(all, dir+"/source/docs/"); err != nil {
		return nil, nil, err
	}
	api.reasons(all)
	program := dir + "/stellar-operator"
	err = errors.Join(commandLine(all, program), crd(all, program), source(all, dir+"/source/src/"), metrics(all, dir+"/source/docs/metrics.md"))
	return all, api, err
}

func (all facts) count(kind string) (count int) {
	for name := range all {
		if strings.HasPrefix(name, kind+" ") {
			count++
		}
	}
	return count
}

func compare(old, today facts, lost []string) (problems []string) {
	for _, kind := range kinds {
		if old.count(kind) == 0 {
			problems = append(problems, "nothing was found in the release: "+kind)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(old)) {
		switch now, exists := today[name]; {
		case slices.Contains(lost, name):
		case !exists:
			problems = append(problems, "missing: "+name)
		case now != old[name]:
			problems = append(problems, fmt.Sprintf("changed: %s\n  was: %s\n  is:  %s", name, old[name], now))
		}
	}
	for _, name := range lost {
		was, existed := old[name]
		if now, exists := today[name]; !existed || exists && now == was {
			problems = append(problems, "listed as lost, but is not: "+name)
		}
	}
	return problems
}
