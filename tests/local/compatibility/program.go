package main

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func output(program string, arguments ...string) (string, error) {
	command := exec.Command(program, arguments...)
	// The help prints the values of variables that are set.
	command.Env = []string{}
	text, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", program, strings.Join(arguments, " "), err)
	}
	return string(text), nil
}

var (
	subcommandLine = regexp.MustCompile(`^  ([a-z][\w-]*)`)
	flagLine       = regexp.MustCompile(`^(?:  (-\w)(?:, |\b)|      )(--[\w-]+)?( <)?`)
	argumentLine   = regexp.MustCompile(`^  [<\[]`)
	variableNote   = regexp.MustCompile(`\[env: (\w+)=`)
	valuesNote     = regexp.MustCompile(`\[possible values: ([^]]+)]|^ {10}- ([\w-]+)(?::|$)`)
)

// commandLine reads the help of a subcommand, and of all below it. `help peers` has flags that `peers --help` omits.
func commandLine(all facts, program string, path ...string) error {
	text, err := output(program, append([]string{"help"}, path...)...)
	if err != nil {
		return err
	}
	for _, name := range help(all, strings.Join(append([]string{"stellar-operator"}, path...), " "), text) {
		if err := commandLine(all, program, append(slices.Clone(path), name)...); err != nil {
			return err
		}
	}
	return nil
}

// help reads one page of clap's help, and returns its subcommands.
func help(all facts, command, text string) (subcommands []string) {
	section, flag, arguments := "", "", 0
	for line := range strings.SplitSeq(text, "\n") {
		if line != "" && line[0] != ' ' {
			section = line
		} else if strings.HasPrefix(section, "Commands") {
			if found := subcommandLine.FindStringSubmatch(line); found != nil && found[1] != "help" {
				all["subcommand "+command+" "+found[1]] = ""
				subcommands = append(subcommands, found[1])
			}
			continue
		} else if section == "Arguments:" && argumentLine.MatchString(line) {
			arguments++
			flag = fmt.Sprintf("%s (argument %d)", command, arguments)
			all["flag "+flag] = ""
		} else if found := flagLine.FindStringSubmatch(line); found != nil && found[1]+found[2] != "" {
			flag = command + " " + cmp.Or(found[2], found[1])
			all["flag "+flag] = "needs a value: " + fmt.Sprint(found[3] != "")
			if found[1] != "" && found[2] != "" {
				all["flag "+command+" "+found[1]] = found[2]
			}
		}
		if found := variableNote.FindStringSubmatch(line); found != nil {
			all["variable "+found[1]+" of "+flag] = ""
		}
		if found := valuesNote.FindStringSubmatch(line); found != nil {
			for value := range strings.SplitSeq(found[1]+found[2], ", ") {
				all["flag "+flag+"="+value] = ""
			}
		}
	}
	return subcommands
}

func crd(all facts, program string) error {
	text, err := output(program, "crd")
	schema(all, text)
	return err
}

var yamlLine = regexp.MustCompile(`^( *)(- )?(?:([\w-]+):(?: |$))?(.*)`)

// schema reads the type of each field and the values of each enum. The program prints YAML in block style alone, so
// the indentation gives the path of a line.
func schema(all facts, text string) {
	var keys []string
	var indents []int
	textBelow := -1
	for line := range strings.SplitSeq(text, "\n") {
		found := yamlLine.FindStringSubmatch(line)
		indent, key, value := len(found[1]), found[3], found[4]
		if line == "" || textBelow >= 0 && indent > textBelow {
			continue
		}
		indent, textBelow = indent+len(found[2]), -1
		for len(keys) > 0 && indents[len(keys)-1] >= indent {
			keys, indents = keys[:len(keys)-1], indents[:len(keys)-1]
		}
		_, path, inSchema := strings.Cut(strings.Join(keys, "."), ".openAPIV3Schema.")
		path = strings.ReplaceAll(path, "properties.", "")
		if field, isEnum := strings.CutSuffix(path, ".enum"); isEnum && key == "" {
			all["field "+field+"="+value] = ""
		} else if inSchema && value == "" && keys[len(keys)-1] == "properties" {
			all["field "+strings.TrimSuffix(path, "properties")+key] = ""
		} else if inSchema && key == "type" && value != "" {
			all["field "+path] = value
		}
		if value == "" {
			keys, indents = append(keys, key), append(indents, indent)
		} else if key != "" {
			textBelow = indent
		}
	}
}

var (
	constant = regexp.MustCompile(`const (\w+): &str = "([^"]*)";`)
	route    = regexp.MustCompile(`\.route\(\s*(?:"([^"]*)"|(?:\w+::)*?((?:\w+::)?\w+)),\s*(\w+)(\(?)`)
	variable = regexp.MustCompile(`env::var(?:_os)?\((?:"([^"]*)"|(?:\w+::)*?((?:\w+::)?\w+))\)`)
	// In a file that reads the whole environment into a map.
	lookup = regexp.MustCompile(`\.get\(([A-Z_]+)\)`)
)

// source reads the routes, and the variables that belong to no flag. The program has no way to list them.
func source(all facts, dir string) error {
	var code strings.Builder
	// By their names, and by module and name: several modules have a PATH.
	constants := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".rs") || strings.HasSuffix(path, "tests.rs") || strings.HasSuffix(path, "fixtures.rs") {
			return err
		}
		text, err := os.ReadFile(dir + path)
		program, _, _ := strings.Cut(string(text), "#[cfg(test)]\nmod tests {")
		module := strings.TrimSuffix(filepath.Base(path), ".rs")
		for _, found := range constant.FindAllStringSubmatch(program, -1) {
			constants[found[1]], constants[module+"::"+found[1]] = found[2], found[2]
		}
		if strings.Contains(program, "env::vars_os()") {
			program = lookup.ReplaceAllString(program, " env::var("+module+"::$1)")
		}
		for line := range strings.Lines(program) {
			if !strings.HasPrefix(strings.TrimSpace(line), "//") {
				code.WriteString(line)
			}
		}
		return err
	})
	value := func(literal, path string) string {
		name := path[strings.LastIndex(path, ":")+1:]
		return cmp.Or(literal, constants[path], constants[name], name)
	}
	servers := map[string]int{}
	for _, found := range route.FindAllStringSubmatch(code.String(), -1) {
		method := found[3]
		if found[4] == "" {
			if method = handlerMethod(code.String(), found[3]); method == "" {
				continue
			}
		}
		// Several servers have /metrics and /alive. Each must keep its own.
		name := strings.ToUpper(method) + " " + value(found[1], found[2])
		servers[name]++
		all[fmt.Sprintf("route %s (on %d of the servers)", name, servers[name])] = ""
	}
	for _, found := range variable.FindAllStringSubmatch(code.String(), -1) {
		all["variable "+value(found[1], found[2])] = ""
	}
	return err
}

var metricRow = regexp.MustCompile("(?m)^\\| `((?:stellar|process)_\\w+)` \\|(?: (gauge|counter|histogram) \\|)?")

// metrics reads the tables of docs/metrics.md. A scrape omits each metric that has no sample yet, and unit tests hold
// those tables to all that the program exports.
func metrics(all facts, file string) error {
	text, err := os.ReadFile(file)
	for _, found := range metricRow.FindAllStringSubmatch(string(text), -1) {
		all["metric "+found[1]] = found[2]
	}
	return err
}

// handlerMethod returns the HTTP method of the handler in a variable, or "" if it is unknown. The variable is bound to
// a call such as `get(...)`, or to a call of a top-level function that returns one.
func handlerMethod(code, name string) string {
	const methods = `(get|head|post|put|patch|delete|any)`
	for _, binding := range regexp.MustCompile(`let `+name+` =\s*(?:`+methods+`|(\w+))\(`).FindAllStringSubmatch(code, -1) {
		if binding[1] != "" {
			return binding[1]
		}
		body := regexp.MustCompile(`(?s)\nfn ` + binding[2] + `\(.*?\n}`).FindString(code)
		if returned := regexp.MustCompile(`\n    ` + methods + `\(`).FindStringSubmatch(body); returned != nil {
			return returned[1]
		}
	}
	return ""
}
