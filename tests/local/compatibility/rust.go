package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// crate is the JSON that rustdoc writes.
type crate struct {
	Root  int
	Index map[int]*item
	Paths map[int]struct{ Path []string }

	// public has each path by which a program can name an item. names has one of them for each item.
	public []place
	names  map[int]string
}

type item struct {
	ID         int
	Name       string
	Visibility any
	Attrs      []any
	Inner      object
}

type place struct {
	path string
	item *item
}

type object = map[string]any

// get follows keys through JSON objects. It returns the zero value if they lead to nothing of that type.
func get[T any](value any, keys ...string) T {
	for _, key := range keys {
		fields, _ := value.(object)
		value = fields[key]
	}
	found, _ := value.(T)
	return found
}

// variant returns name and content of a Rust enum in JSON.
func variant(value any) (string, any) {
	for name, content := range get[object](value) {
		return name, content
	}
	return get[string](value), nil
}

// readCrate names each item by a released path if it has one, so a moved type changes no signature.
func readCrate(file string, released map[string]bool) (*crate, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	c := &crate{names: map[int]string{}}
	if err := json.Unmarshal(text, c); err != nil || c.Index[c.Root] == nil {
		return nil, fmt.Errorf("%s is not the JSON of rustdoc: %v", file, err)
	}
	c.walk("", c.Index[c.Root], nil)
	slices.SortFunc(c.public, func(a, b place) int { return strings.Compare(a.path, b.path) })
	for _, one := range c.public {
		if name, named := c.names[one.item.ID]; !named || released[one.path] && !released[name] {
			c.names[one.item.ID] = one.path
		}
	}
	return c, nil
}

// items looks up a list of ids. rustdoc omits private items, and gives null for a private field of a tuple.
func (c *crate) items(ids ...any) (found []*item) {
	for _, id := range ids {
		if number, ok := id.(float64); ok && c.Index[int(number)] != nil {
			found = append(found, c.Index[int(number)])
		}
	}
	return found
}

func (c *crate) walk(prefix string, module *item, within []*item) {
	if slices.Contains(within, module) {
		return
	}
	within = append(within, module)
	for _, one := range c.items(get[[]any](module.Inner, "module", "items")...) {
		name := one.Name
		if one.Visibility != "public" || get[bool](one.Inner, "module", "is_stripped") {
			continue
		}
		if use := one.Inner["use"]; use != nil {
			name = get[string](use, "name")
			target := c.items(get[any](use, "id"))
			if len(target) == 0 {
				target = []*item{{ID: -1, Inner: object{"foreign": nil}}}
			}
			if one = target[0]; get[bool](use, "is_glob") {
				c.walk(prefix, one, within)
				continue
			}
		}
		c.public = append(c.public, place{prefix + name, one})
		c.walk(prefix+name+"::", one, within)
	}
}

// describe adds each public path, those of methods included. With `whole` it also adds all that a program can rely on
// about the item there.
func (c *crate) describe(all facts, whole bool) {
	for _, one := range c.public {
		// A module and a function may have the same name.
		kind, inner := variant(one.item.Inner)
		name := "rust " + kind + " " + one.path
		all[name] = ""
		if whole {
			c.detail(all, name, one.item)
			continue
		}
		for _, block := range c.items(get[[]any](inner, "impls")...) {
			if get[any](block.Inner, "impl", "trait") == nil {
				for _, method := range c.items(get[[]any](block.Inner, "impl", "items")...) {
					all[name+"::"+method.Name] = ""
				}
			}
		}
	}
}

// imports compiles, against the library in dir, a program that imports each path of this crate that `today` has. The
// JSON does not show that a private import hides an item of `pub use module::*`.
func (c *crate) imports(today facts, dir string) error {
	var program strings.Builder
	for _, one := range c.public {
		kind, _ := variant(one.item.Inner)
		if _, exists := today["rust "+kind+" "+one.path]; exists {
			fmt.Fprintf(&program, "use stellar_k8s::%s as _;\n", one.path)
		}
	}
	command := exec.Command("rustc", "-", "--edition=2024", "--crate-type=lib", "--emit=metadata", "--allow=warnings",
		"--out-dir", dir, "--extern", "stellar_k8s="+dir+"/libstellar_k8s.rlib", "-L", "dependency="+dir+"/deps")
	command.Stdin = strings.NewReader(program.String())
	if said, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("a program cannot import the released paths: %w\n%s", err, said)
	}
	return nil
}

// Stable Rust cannot name these traits.
var unstable = []string{"Freeze", "UnsafeUnpin", "StructuralPartialEq", "TrivialClone"}

func (c *crate) detail(all facts, name string, one *item) {
	kind, inner := variant(one.Inner)
	isClosed := !slices.Contains(one.Attrs, any("non_exhaustive"))
	all[name] = c.show(get[any](inner, "generics"))
	switch kind {
	case "function":
		var inputs []any
		for _, input := range get[[]any](inner, "sig", "inputs") {
			inputs = append(inputs, get[[]any](input)[1])
		}
		all[name] += fmt.Sprintf("(%s) -> %s", c.show(inputs), c.show(get[any](inner, "sig", "output")))
		if get[bool](inner, "header", "is_async") {
			all[name] += " async"
		}
		if get[bool](inner, "header", "is_const") {
			all[name+" is const"] = ""
		}
	case "constant", "static", "type_alias", "assoc_const", "assoc_type":
		all[name] += c.show(get[any](inner, "type"))
	case "struct_field":
		all[name] = c.show(inner)
	case "struct", "variant":
		shape, content := variant(get[any](inner, "kind"))
		ids := append(get[[]any](content), get[[]any](content, "fields")...)
		fields := c.items(ids...)
		names := c.members(all, name+".", fields)
		if isClosed && len(fields) == len(ids) && !get[bool](content, "has_stripped_fields") {
			all[name+" can be built from"] = shape + " " + names
		}
	case "enum":
		if names := c.members(all, name+"::", c.items(get[[]any](inner, "variants")...)); isClosed {
			all[name+" can be matched by"] = names
		}
	case "trait":
		members := c.items(get[[]any](inner, "items")...)
		c.members(all, name+"::", members)
		required := slices.DeleteFunc(members, func(member *item) bool { return get[bool](member.Inner, "function", "has_body") })
		all[name+" requires"] = c.show(get[any](inner, "bounds")) + " " + c.members(all, name+"::", required)
		if get[bool](inner, "is_dyn_compatible") {
			all[name+" can be dyn"] = ""
		}
	}
	for _, block := range c.items(append(get[[]any](inner, "impls"), get[[]any](inner, "implementations")...)...) {
		impl := get[object](block.Inner, "impl")
		members := c.items(get[[]any](impl, "items")...)
		if impl["trait"] == nil {
			c.members(all, name+"::", members)
			continue
		}
		trait := c.show(impl["trait"])
		isForeignBlanket := impl["blanket_impl"] != nil && kind != "trait"
		if isForeignBlanket || get[bool](impl, "is_negative") || slices.Contains(unstable, strings.TrimPrefix(trait, "core::")) {
			continue
		}
		implemented := fmt.Sprintf("rust impl %s for %s", trait, c.show(impl["for"]))
		all[implemented] = ""
		c.members(all, implemented+": ", slices.DeleteFunc(members, func(member *item) bool { return member.Inner["assoc_type"] == nil }))
	}
}

// members describes fields, variants or methods, and returns their names.
func (c *crate) members(all facts, prefix string, members []*item) string {
	var names []string
	for _, member := range members {
		c.detail(all, prefix+member.Name, member)
		names = append(names, member.Name)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// show writes a type, a bound or generics as text that has no ids. It omits what is empty.
func (c *crate) show(value any) string {
	var parts []string
	switch value := value.(type) {
	case nil:
	case []any:
		for _, one := range value {
			parts = append(parts, c.show(one))
		}
	case object:
		if id, isPath := value["id"].(float64); isPath {
			name, isOwn := c.names[int(id)]
			if path := c.Paths[int(id)].Path; !isOwn && len(path) > 0 {
				name = path[0] + "::" + path[len(path)-1]
			}
			if arguments := c.show(value["args"]); arguments != "" {
				name += "<" + arguments + ">"
			}
			return name
		}
		for _, key := range slices.Sorted(maps.Keys(value)) {
			switch text := c.show(value[key]); {
			case text == "" || text == "false":
			case slices.Contains([]string{"resolved_path", "angle_bracketed", "args", "type", "primitive", "generic"}, key):
				parts = append(parts, text)
			default:
				parts = append(parts, key+"("+text+")")
			}
		}
	default:
		return fmt.Sprint(value)
	}
	return strings.Join(parts, ", ")
}

// reasons adds the types of conditions with their reasons, and the reasons of Events. The program spells each as its
// variant, unless an attribute of strum says otherwise.
func (c *crate) reasons(all facts) {
	variants := func(enum *item) []*item { return c.items(get[[]any](enum.Inner, "enum", "variants")...) }
	add := func(of string, enum *item) {
		for _, reason := range variants(enum) {
			attributes := slices.Concat(enum.Attrs, reason.Attrs)
			all["reason "+reason.Name+" of "+of] = c.show(slices.DeleteFunc(attributes, func(attribute any) bool {
				return !strings.HasPrefix(get[string](attribute, "other"), "#[strum(")
			}))
		}
	}
	for _, one := range c.public {
		if strings.HasSuffix(one.path, "::EventReason") {
			add("an Event", one.item)
		} else if strings.HasSuffix(one.path, "::conditions::Reason") {
			for _, condition := range variants(one.item) {
				for _, field := range c.items(get[[]any](condition.Inner, "variant", "kind", "tuple")...) {
					for _, enum := range c.items(get[any](field.Inner, "struct_field", "resolved_path", "id")) {
						add("the condition "+condition.Name, enum)
					}
				}
			}
		}
	}
}
